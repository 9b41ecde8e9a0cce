// Package protocol implements the line protocol of holdfast-conformance.
package protocol

import (
	"encoding/json"
	"io"
	"log"
	"os"
	"runtime"
)

// Entry is an entry of the raft kind.
type Entry struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	Data  []byte `json:"data"`
}

// Request has the parameters of all calls. E is Entry for the raft kind and []byte for the others.
type Request[E any] struct {
	Call, Directory                                      string
	SegmentBytes                                         int
	Entries                                              []E
	FirstIndex, From, To, UpTo, Index, Term, CurrentTerm uint64
	VotedFor                                             *uint64
	Key                                                  string
	Value                                                []byte
	Values                                               map[string][]byte
}

// Reply is a JSON object. A nil Reply is an empty one.
type Reply = map[string]any

// Serve answers requests until standard input closes. Values are always binary.
func Serve[E any](hello Reply, handle func(Request[E]) (Reply, error)) {
	// Stay on one thread, because strace selects the call to fail by counting calls per thread.
	runtime.LockOSThread()
	hello["binaryValues"] = true
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var request Request[E]
		reply, err := hello, in.Decode(&request)
		if err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		if request.Call != "hello" {
			reply, err = handle(request)
		}
		if err != nil {
			reply = Reply{"error": err.Error()}
		} else if reply == nil {
			reply = Reply{}
		}
		if err := out.Encode(reply); err != nil {
			log.Fatal(err)
		}
	}
}
