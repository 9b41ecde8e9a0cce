// Package raftstore crash-tests any LogStore and StableStore of hashicorp/raft.
package raftstore

import (
	"encoding/json"
	"errors"
	"io"
	"maps"

	"github.com/hashicorp/raft"
	"holdfast/conformance/protocol"
)

// Store is the store under test. Embed separate log and stable stores in a struct to combine them.
type Store interface {
	raft.LogStore
	raft.StableStore
	io.Closer
}

type request = protocol.Request[protocol.Entry]

// As in hashicorp/raft, a vote is stored apart from the current term and counts only in its own term.
type vote struct {
	Term      uint64
	Candidate *uint64
}

var termKey, voteKey = []byte("CurrentTerm"), []byte("LastVote")

// Serve runs the adapter. Options such as {"syncsOnOpen": true} are added to the handshake.
func Serve(name string, open func(directory string, segmentBytes int) (Store, error), options ...protocol.Reply) {
	calls := []string{"truncate", "trim", "readRange"}
	hello := protocol.Reply{"name": name, "kind": "raft", "calls": calls, "anyFirstIndex": true}
	for _, option := range options {
		maps.Copy(hello, option)
	}
	var store Store
	protocol.Serve(hello, func(r request) (_ protocol.Reply, err error) {
		switch r.Call {
		case "open":
			store, err = open(r.Directory, r.SegmentBytes)
			return nil, err
		case "close":
			return nil, store.Close()
		case "save":
			if err := store.SetUint64(termKey, r.CurrentTerm); err != nil {
				return nil, err
			}
			encoded, _ := json.Marshal(vote{r.CurrentTerm, r.VotedFor})
			return nil, store.Set(voteKey, encoded)
		}
		return handleLog(store, r)
	})
}

func handleLog(store Store, r request) (protocol.Reply, error) {
	first, firstErr := store.FirstIndex()
	last, lastErr := store.LastIndex()
	if err := errors.Join(firstErr, lastErr); err != nil {
		return nil, err
	}
	switch r.Call {
	case "append":
		return nil, appendEntries(store, r.Entries, last)
	case "truncate":
		return nil, deleteRange(store, r.From, last)
	case "trim":
		return nil, deleteRange(store, first, r.UpTo-1)
	case "readRange":
		return readRange(store, r.From, r.To)
	case "read":
		reply, err := readRange(store, max(first, 1), last+1)
		if err != nil {
			return nil, err
		}
		return reply, readVote(store, reply)
	}
	return nil, errors.New("unexpected call " + r.Call)
}

func deleteRange(store Store, first, last uint64) error {
	if first > last {
		return nil
	}
	return store.DeleteRange(first, last)
}

func appendEntries(store Store, entries []protocol.Entry, last uint64) error {
	if err := deleteRange(store, entries[0].Index, last); err != nil {
		return err
	}
	var logs []*raft.Log
	for _, entry := range entries {
		logs = append(logs, &raft.Log{Index: entry.Index, Term: entry.Term, Data: entry.Data})
	}
	return store.StoreLogs(logs)
}

func readRange(store Store, from, to uint64) (protocol.Reply, error) {
	var entries []protocol.Entry
	for index := from; index < to; index++ {
		var log raft.Log
		if err := store.GetLog(index, &log); err != nil {
			return nil, err
		}
		entries = append(entries, protocol.Entry{Index: log.Index, Term: log.Term, Data: log.Data})
	}
	return protocol.Reply{"entries": entries}, nil
}

func readVote(store Store, reply protocol.Reply) (err error) {
	term, termErr := store.GetUint64(termKey)
	encoded, voteErr := store.Get(voteKey)
	for _, err := range []error{termErr, voteErr} {
		// hashicorp/raft also recognizes a missing key by this text.
		if err != nil && err.Error() != "not found" {
			return err
		}
	}
	var last vote
	if len(encoded) > 0 {
		err = json.Unmarshal(encoded, &last)
	}
	reply["currentTerm"] = term
	if last.Term == term {
		reply["votedFor"] = last.Candidate
	}
	return err
}
