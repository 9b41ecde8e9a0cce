// This WebAssembly module exposes one etcd raft node to its host.
//
// The host provides the clock, storage and network. It calls the exported functions, then collects the
// resulting work with ready. The node uses AsyncStorageWrites, which separates messages that can be sent
// immediately from those that must wait for a durable write. Numbers cross the boundary as float64, which is
// exact below 2^53. The bytes of entries never cross it. See layout.go for the encoding of structured data.
package main

import (
	"encoding/binary"
	"io"
	"log"
	"runtime"
	"runtime/debug"
	"unsafe"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// The library counts the bytes of placeholders.
const (
	maxMessageBytes     = (1 << 20) / placeholderScale
	maxInflightMessages = 256
	maxInflightBytes    = (8 << 20) / placeholderScale
	maxUncommittedBytes = (32 << 20) / placeholderScale
	maxApplyingBytes    = (8 << 20) / placeholderScale
)

var (
	node *raft.RawNode
	id   uint64
	// Byte argument of the next call, written by the host. See reserve.
	input  []byte
	output writer
	result struct{ address, length uint32 }
	// Local responses to deliver once the host has saved or applied a batch, oldest first.
	saving   [][]*pb.Message
	applying [][]*pb.Message
	// Latest commit-only append for each follower, deferred until the next call to ready. An append with
	// entries in the meantime carries the commit index too and replaces it, which saves the follower a
	// wakeup.
	deferred = map[uint64]*pb.Message{}
)

func main() {}

// reserve resizes the input buffer to size bytes and returns its address.
//
//go:wasmexport reserve
func reserve(size uint32) unsafe.Pointer {
	if int(size) > cap(input) {
		input = make([]byte, max(size, 4096))
	}
	input = input[:size]
	return unsafe.Pointer(unsafe.SliceData(input))
}

// growHeap preallocates size bytes of heap. Growing in small steps is slow, because the host's garbage
// collector counts each growth as a new allocation of the entire memory.
//
//go:wasmexport growHeap
func growHeap(size uint32) {
	runtime.KeepAlive(make([]byte, size))
	runtime.GC()
}

// stackAddress changes whenever the runtime has moved the stack in order to grow or shrink it.
//
//go:wasmexport stackAddress
func stackAddress() uint32 {
	var local byte
	return uint32(uintptr(unsafe.Pointer(&local)))
}

// start creates the node from the stored state. The input lists the members as of the applied index.
//
//go:wasmexport start
func start(self, applied, term, vote, commit float64, electionTicks int32) {
	// Collect less often: the module has no background threads, so collection delays the host's calls.
	debug.SetGCPercent(200)
	raft.SetLogger(&raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)})
	id = uint64(self)
	store := &storage{
		hardState: &pb.HardState{Term: number(term), Vote: number(vote), Commit: number(commit)},
		first:     uint64(hostFirstIndex()),
		members:   (&reader{input}).members(),
	}
	started, err := raft.NewRawNode(&raft.Config{
		ID: id, Storage: store, Applied: uint64(applied), AsyncStorageWrites: true,
		ElectionTick: int(electionTicks), HeartbeatTick: 1, CheckQuorum: true, PreVote: true,
		StepDownOnRemoval: true, MaxSizePerMsg: maxMessageBytes, MaxInflightMsgs: maxInflightMessages,
		MaxUncommittedEntriesSize: maxUncommittedBytes, MaxInflightBytes: maxInflightBytes,
		MaxCommittedSizePerReady: maxApplyingBytes, DisableProposalForwarding: true,
	})
	if err != nil {
		panic(err)
	}
	node, logStorage = started, store
}

//go:wasmexport tick
func tick() {
	logStorage.first = uint64(hostFirstIndex())
	node.Tick()
}

//go:wasmexport campaign
func campaign() { _ = node.Campaign() }

// propose appends one entry of size bytes. It returns false if the entry was dropped, because this node is not
// the leader or too much data is uncommitted.
//
//go:wasmexport propose
func propose(isConfig bool, handle, size float64) bool {
	entry := &pb.Entry{Type: entryType(isConfig), Data: placeholder(isConfig, uint64(handle), uint64(size))}
	return node.Step(&pb.Message{Type: pb.MsgProp.Enum(), From: new(id), Entries: []*pb.Entry{entry}}) == nil
}

// step processes a peer's message, which the host has validated. If hasInput is set, the input holds the entries of
// an append, or the members of a snapshot.
//
//go:wasmexport step
func step(from float64, kind int32, term, logTerm, index, commit float64, isRejected bool, rejectHint, context float64, hasInput bool) {
	message := &pb.Message{
		Type: pb.MessageType(kind).Enum(), From: number(from), To: new(id), Term: number(term),
		LogTerm: number(logTerm), Index: number(index), Commit: number(commit),
		Reject: &isRejected, RejectHint: number(rejectHint),
	}
	setContext(message, uint64(context))
	if message.GetType() == pb.MsgSnap {
		message.Snapshot = &pb.Snapshot{Metadata: &pb.SnapshotMetadata{
			Index: message.Index, Term: message.LogTerm, ConfState: (&reader{input}).members(),
		}}
	} else if hasInput {
		message.Entries = (&reader{input}).entries(uint64(index) + 1)
	}
	_ = node.Step(message)
}

// readIndex requests a read index. The resulting read state carries the same context.
//
//go:wasmexport readIndex
func readIndex(context float64) {
	node.ReadIndex(binary.LittleEndian.AppendUint64(nil, uint64(context)))
}

// learnCommit raises the commit index to an entry that is known to be committed, if the log contains it. The
// library offers this only as part of an append, so the node receives an empty one without a sender.
//
//go:wasmexport learnCommit
func learnCommit(index, term float64) {
	status := node.BasicStatus()
	if status.RaftState == raft.StateLeader || status.GetCommit() >= uint64(index) || hostTerm(index) != term {
		return
	}
	_ = node.Step(&pb.Message{
		Type: pb.MsgApp.Enum(), To: new(id), Term: new(status.GetTerm()),
		Index: number(index), LogTerm: number(term), Commit: number(index),
	})
}

//go:wasmexport unreachable
func unreachable(member float64) { node.ReportUnreachable(uint64(member)) }

//go:wasmexport snapshotSent
func snapshotSent(member float64, isReceived bool) {
	status := raft.SnapshotFailure
	if isReceived {
		status = raft.SnapshotFinish
	}
	node.ReportSnapshot(uint64(member), status)
}

//go:wasmexport transferLeader
func transferLeader(member float64) { node.TransferLeader(uint64(member)) }

// saved acknowledges that the oldest outstanding save is durable.
//
//go:wasmexport saved
func saved() {
	for _, message := range saving[0] {
		_ = node.Step(message)
	}
	saving[0], saving = nil, saving[1:]
}

// changeMember applies a committed membership change. The kind is a pb.ConfChangeType.
//
//go:wasmexport changeMember
func changeMember(member float64, kind int32) {
	node.ApplyConfChange(&pb.ConfChange{Type: pb.ConfChangeType(kind).Enum(), NodeId: number(member)})
}

// applied acknowledges that the oldest outstanding batch of committed entries has been applied.
//
//go:wasmexport applied
func applied() {
	for _, message := range applying[0] {
		_ = node.Step(message)
	}
	// Clear the slot, because the backing array would keep the entries alive.
	applying[0], applying = nil, applying[1:]
}

// ready returns the next batch of work, encoded as described in layout.go, or nil if there is none.
//
//go:wasmexport ready
func ready() unsafe.Pointer {
	if !node.HasReady() && len(deferred) == 0 {
		return nil
	}
	output = output[:0]
	output.ready(node.Ready())
	return outputPointer()
}

// progress returns pairs of member id and match index. The list is empty unless this node is the leader.
//
//go:wasmexport progress
func progress() unsafe.Pointer {
	output = output[:0]
	if node.BasicStatus().RaftState == raft.StateLeader {
		node.WithProgress(func(member uint64, _ raft.ProgressType, peer tracker.Progress) {
			output.number(member)
			output.number(peer.Match)
		})
	}
	return outputPointer()
}

// outputPointer returns a pointer to the address and length of the output buffer.
func outputPointer() unsafe.Pointer {
	result.address, result.length = uint32(uintptr(unsafe.Pointer(unsafe.SliceData(output)))), uint32(len(output))
	return unsafe.Pointer(&result)
}

func number(value float64) *uint64 { return new(uint64(value)) }
