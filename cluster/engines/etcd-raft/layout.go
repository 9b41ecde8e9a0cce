package main

import (
	"encoding/binary"
	"math"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// writer encodes data for the host. Every number, including counts and lengths, is a little-endian float64.
// Lists are length-prefixed.
type writer []byte

func (w *writer) number(value uint64) {
	*w = binary.LittleEndian.AppendUint64(*w, math.Float64bits(float64(value)))
}

func (w *writer) boolean(value bool) {
	if value {
		w.number(1)
	} else {
		w.number(0)
	}
}

func (w *writer) numbers(values []uint64) {
	w.number(uint64(len(values)))
	for _, value := range values {
		w.number(value)
	}
}

// ready encodes rd in the order that #readReady in cluster/src/engines/etcd-raft.ts decodes it:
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
	needsSaveAck, due := false, deferred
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
			saving, needsSaveAck = append(saving, local), true
		case raft.LocalApplyThread:
			applying = append(applying, message.GetResponses())
		default:
			// A message is always from the peer that sent it. The host repeats a request that is not forwarded.
			if message.GetFrom() != id {
				continue
			}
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
	w.boolean(needsSaveAck)
	committed := uint64(0)
	if count := len(rd.CommittedEntries); count > 0 {
		committed = rd.CommittedEntries[count-1].GetIndex()
	}
	w.number(committed)
	w.number(uint64(len(rd.ReadStates)))
	for _, state := range rd.ReadStates {
		w.number(state.Index)
		w.number(binary.LittleEndian.Uint64(state.RequestCtx))
	}
	w.boolean(len(deferred) > 0)
	// Update the cache last, because the messages may alias cached entries that the update overwrites.
	logStorage.updateCache(rd.Snapshot, rd.Entries)
}

// messages encodes each message as its recipient and the fields of RaftMessage in cluster/src/engines/raft-message.ts.
// In place of the entries, it gives their number and the term of the last one.
func (w *writer) messages(messages []*pb.Message) {
	w.number(uint64(len(messages)))
	for _, message := range messages {
		index, logTerm, snapshot := message.GetIndex(), message.GetLogTerm(), message.GetSnapshot().GetMetadata()
		if message.GetType() == pb.MsgSnap {
			index, logTerm = snapshot.GetIndex(), snapshot.GetTerm()
		}
		w.number(message.GetTo())
		w.number(uint64(message.GetType()))
		w.number(message.GetTerm())
		w.number(logTerm)
		w.number(index)
		w.number(message.GetCommit())
		w.boolean(message.GetReject())
		w.number(message.GetRejectHint())
		w.number(contextOf(message))
		count, lastTerm := 0, uint64(0)
		if entries := message.GetEntries(); message.GetType() == pb.MsgApp && len(entries) > 0 {
			count, lastTerm = len(entries), entries[len(entries)-1].GetTerm()
		}
		w.number(uint64(count))
		w.number(lastTerm)
		if message.GetType() == pb.MsgSnap {
			w.numbers(snapshot.GetConfState().GetVoters())
			w.numbers(snapshot.GetConfState().GetLearners())
		}
	}
}

// transferContext is how the library marks an election that a leader has asked for.
const transferContext = "CampaignTransfer"

// contextOf returns the context of a message as a number, which is 0 if it has none.
func contextOf(message *pb.Message) uint64 {
	switch kind, context := message.GetType(), message.GetContext(); {
	case kind == pb.MsgReadIndex || kind == pb.MsgReadIndexResp:
		return binary.LittleEndian.Uint64(message.GetEntries()[0].GetData())
	case len(context) == 0:
		return 0
	case string(context) == transferContext:
		return 1
	default:
		// The library numbers the heartbeats that confirm reads.
		return binary.LittleEndian.Uint64(context)
	}
}

// setContext reverses contextOf.
func setContext(message *pb.Message, context uint64) {
	switch kind := message.GetType(); {
	case kind == pb.MsgReadIndex || kind == pb.MsgReadIndexResp:
		message.Entries = []*pb.Entry{{Data: binary.LittleEndian.AppendUint64(nil, context)}}
	case context == 0:
	case kind == pb.MsgVote || kind == pb.MsgPreVote:
		message.Context = []byte(transferContext)
	default:
		message.Context = binary.LittleEndian.AppendUint64(nil, context)
	}
}

func isCommitOnly(message *pb.Message) bool {
	return message.GetType() == pb.MsgApp && len(message.GetEntries()) == 0
}

// entries encodes each entry as its index, its term, whether it changes the membership, and its handle.
func (w *writer) entries(entries []*pb.Entry) {
	w.number(uint64(len(entries)))
	for _, entry := range entries {
		w.number(entry.GetIndex())
		w.number(entry.GetTerm())
		w.boolean(entry.GetType() == pb.EntryConfChange)
		w.number(handleOf(entry))
	}
}

// The bytes of an entry stay in the host. The library gets a placeholder that consists of the host's handle for
// them, and one byte of padding for every placeholderScale bytes, by which the library does its flow control.
const (
	placeholderScale = 256
	handleBytes      = 4
)

// placeholder returns the data that the library keeps for an entry of size bytes.
func placeholder(isConfig bool, handle, size uint64) []byte {
	if size == 0 && !isConfig {
		return nil
	}
	data := make([]byte, handleBytes+size/placeholderScale)
	binary.LittleEndian.PutUint32(data, uint32(handle))
	if !isConfig {
		return data
	}
	// The library needs a ConfChange, although only the host interprets a membership change.
	wrapped, err := proto.Marshal(&pb.ConfChange{Context: data})
	if err != nil {
		panic(err)
	}
	return wrapped
}

// handleOf returns the handle in an entry's placeholder, or 0 for an empty entry.
func handleOf(entry *pb.Entry) uint64 {
	data := entry.GetData()
	if entry.GetType() == pb.EntryConfChange {
		change := &pb.ConfChange{}
		if err := proto.Unmarshal(data, change); err != nil {
			panic(err)
		}
		data = change.GetContext()
	}
	if len(data) == 0 {
		return 0
	}
	return uint64(binary.LittleEndian.Uint32(data))
}

func entryType(isConfig bool) *pb.EntryType {
	if isConfig {
		return pb.EntryConfChange.Enum()
	}
	return pb.EntryNormal.Enum()
}

// entries decodes consecutive entries that start at index first. Each consists of its term, whether it changes the
// membership, its handle and its size.
func (r *reader) entries(first uint64) (entries []*pb.Entry) {
	for index := first; len(r.rest) > 0; index++ {
		term, isConfig, handle, size := r.number(), r.number() == 1, r.number(), r.number()
		entries = append(entries, &pb.Entry{
			Index: new(index), Term: &term, Type: entryType(isConfig), Data: placeholder(isConfig, handle, size),
		})
	}
	return entries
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
