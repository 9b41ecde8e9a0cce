// One member on hashicorp/raft and raft-wal, with batching at its maximum.
package main

import (
	"io"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"peers/drive"
)

type machine struct{}

func (machine) Apply(entry *raft.Log) any           { drive.Apply(entry.Data); return nil }
func (machine) Snapshot() (raft.FSMSnapshot, error) { return snapshot{drive.Copy()}, nil }
func (machine) Restore(from io.ReadCloser) error    { return drive.Load(from) }

type snapshot struct{ drive.State }

func (snapshot) Release() {}
func (s snapshot) Persist(to raft.SnapshotSink) error {
	drive.Check(s.Save(to))
	return to.Close()
}

func main() {
	id, directory, addresses := drive.Arguments()
	config := raft.DefaultConfig()
	config.LocalID, config.LogOutput, config.LogLevel = raft.ServerID(strconv.Itoa(id)), io.Discard, "off"
	config.SnapshotThreshold, config.TrailingLogs, config.SnapshotInterval = drive.SnapshotEntries, drive.SnapshotEntries, 250*time.Millisecond
	config.LeaderLeaseTimeout = time.Second
	config.MaxAppendEntries, config.BatchApplyCh = 1024, true
	store := drive.Must(wal.Open(directory))
	node := drive.Must(raft.NewRaft(config, machine{}, drive.Must(raft.NewLogCache(int(min(4096, drive.SnapshotEntries)), store)), store,
		drive.Must(raft.NewFileSnapshotStore(directory, 2, io.Discard)),
		drive.Must(raft.NewTCPTransport(addresses[id-1], nil, 3, 10*time.Second, io.Discard))))
	var members raft.Configuration
	for at, address := range addresses {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(strconv.Itoa(at + 1)), Address: raft.ServerAddress(address)})
	}
	node.BootstrapCluster(members) // Fails harmlessly if a peer has already contacted this member.
	var settled uint64
	drive.Serve(drive.Member{
		// A leader answers reads only after it has applied an entry of its own term.
		Leads: func() bool {
			term := node.CurrentTerm()
			if node.State() == raft.Leader && term != settled && node.Barrier(10*time.Second).Error() == nil {
				settled = term
			}
			return node.State() == raft.Leader && term == settled
		},
		Put: func(command []byte) error { return node.Apply(command, 10*time.Second).Error() },
		Read: func(key string) error {
			err := node.VerifyLeader().Error()
			drive.Get(key)
			return err
		},
	})
}
