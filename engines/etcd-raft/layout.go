package main

import (
	"encoding/binary"
	"math"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// writer encodes data for the host. Every number, including counts and lengths, is a little-endian float64.
// Byte strings and lists are length-prefixed.
type writer []byte

func (w *writer) number(value uint64) {
	*w = binary.LittleEndian.AppendUint64(*w, math.Float64bits(float64(value)))
}

func (w *writer) bytes(value []byte) {
	w.number(uint64(len(value)))
	*w = append(*w, value...)
}

// ready encodes rd in the order that readReady in src/engines/etcd-raft.ts decodes it:
//   - leader, term and role
//   - hard state: 0 if unchanged, or 1 followed by term, vote and commit index
//   - snapshot index and term
//   - entries to save
//   - messages to send immediately
//   - messages to send once the save is durable
//   - whether the host must call saved
//   - index of the last newly committed entry, or 0
//   - read states
//   - whether any messages were deferred
func (w *writer) ready(rd raft.Ready) {
	status := node.BasicStatus()
	w.number(status.Lead)
	w.number(status.GetTerm())
	w.number(uint64(status.RaftState))
	if raft.IsEmptyHardState(rd.HardState) {
		w.number(0)
	} else {
		w.number(1)
		w.number(rd.HardState.GetTerm())
		w.number(rd.HardState.GetVote())
		w.number(rd.HardState.GetCommit())
	}
	w.number(rd.Snapshot.GetMetadata().GetIndex())
	w.number(rd.Snapshot.GetMetadata().GetTerm())
	w.entries(rd.Entries)

	var immediate, afterSave []*pb.Message
	needsSaveAck, due := uint64(0), deferred
	deferred = map[uint64]*pb.Message{}
	for _, message := range rd.Messages {
		switch message.GetTo() {
		case raft.LocalAppendThread:
			var local []*pb.Message
			for _, response := range message.GetResponses() {
				if response.GetTo() == id {
					local = append(local, response)
				} else if response.GetTo() != raft.None {
					afterSave = append(afterSave, response)
				}
			}
			saving, needsSaveAck = append(saving, local), 1
		case raft.LocalApplyThread:
			applying = append(applying, message.GetResponses())
		default:
			if isCommitOnly(message) {
				deferred[message.GetTo()] = message
				continue
			}
			if message.GetType() == pb.MsgApp {
				delete(deferred, message.GetTo())
				delete(due, message.GetTo())
			}
			immediate = append(immediate, message)
		}
	}
	for _, message := range due {
		immediate = append(immediate, message)
	}
	w.messages(immediate)
	w.messages(afterSave)
	w.number(needsSaveAck)
	committed := uint64(0)
	if count := len(rd.CommittedEntries); count > 0 {
		committed = rd.CommittedEntries[count-1].GetIndex()
	}
	w.number(committed)
	w.number(uint64(len(rd.ReadStates)))
	for _, state := range rd.ReadStates {
		w.number(state.Index)
		w.number((&reader{state.RequestCtx}).number())
	}
	w.number(uint64(min(len(deferred), 1)))
	// Update the cache last, because the messages may alias cached entries that the update overwrites.
	logStorage.updateCache(rd.Snapshot, rd.Entries)
}

// messages encodes each message as its recipient, its snapshot index (or 0) and its protobuf bytes.
func (w *writer) messages(messages []*pb.Message) {
	w.number(uint64(len(messages)))
	for _, message := range messages {
		encoded, err := proto.Marshal(message)
		if err != nil {
			panic(err)
		}
		w.number(message.GetTo())
		w.number(message.GetSnapshot().GetMetadata().GetIndex())
		w.bytes(encoded)
	}
}

func isCommitOnly(message *pb.Message) bool {
	return message.GetType() == pb.MsgApp && len(message.GetEntries()) == 0
}

func (w *writer) entries(entries []*pb.Entry) {
	w.number(uint64(len(entries)))
	for _, entry := range entries {
		w.number(entry.GetIndex())
		w.number(entry.GetTerm())
		w.number(uint64(entry.GetType()))
		w.bytes(payload(entry))
	}
}

// payload returns the bytes that the host proposed. The library needs a membership change wrapped in a
// ConfChange, but only the host interprets it, so the log stores it unwrapped.
func payload(entry *pb.Entry) []byte {
	if entry.GetType() != pb.EntryConfChange {
		return entry.GetData()
	}
	change := &pb.ConfChange{}
	if err := proto.Unmarshal(entry.GetData(), change); err != nil {
		panic(err)
	}
	return change.GetContext()
}

// entry decodes a stored entry and reverses payload.
func (r *reader) entry() *pb.Entry {
	entry := &pb.Entry{
		Index: new(r.number()), Term: new(r.number()), Type: pb.EntryType(r.number()).Enum(), Data: r.bytes(),
	}
	if entry.GetType() == pb.EntryConfChange {
		wrapped, err := proto.Marshal(&pb.ConfChange{Context: entry.Data})
		if err != nil {
			panic(err)
		}
		entry.Data = wrapped
	}
	return entry
}

// members decodes a list of voter ids and a list of learner ids.
func (r *reader) members() *pb.ConfState {
	return &pb.ConfState{Voters: r.numbers(), Learners: r.numbers()}
}

func (r *reader) numbers() (values []uint64) {
	for range r.number() {
		values = append(values, r.number())
	}
	return values
}

type reader struct{ rest []byte }

func (r *reader) number() uint64 {
	value := math.Float64frombits(binary.LittleEndian.Uint64(r.rest))
	r.rest = r.rest[8:]
	return uint64(value)
}

func (r *reader) bytes() []byte {
	length := r.number()
	value := r.rest[:length:length]
	r.rest = r.rest[length:]
	return value
}
