// One member on dragonboat, with its default log store.
package main

import (
	"context"
	"io"
	"log"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	sm "github.com/lni/dragonboat/v4/statemachine"

	"peers/drive"
)

type machine struct{}

func (machine) Update(entry sm.Entry) (sm.Result, error) {
	drive.Apply(entry.Cmd)
	return sm.Result{}, nil
}
func (machine) Lookup(key any) (any, error) { return drive.Get(key.(string)), nil }
func (machine) Close() error                { return nil }
func (machine) SaveSnapshot(to io.Writer, _ sm.ISnapshotFileCollection, _ <-chan struct{}) error {
	return drive.Copy().Save(to)
}
func (machine) RecoverFromSnapshot(from io.Reader, _ []sm.SnapshotFile, _ <-chan struct{}) error {
	return drive.Load(from)
}

func main() {
	log.SetOutput(io.Discard)
	id, directory, addresses := drive.Arguments()
	settings := config.NodeHostConfig{NodeHostDir: directory, RTTMillisecond: 100, RaftAddress: addresses[id-1]}
	host := drive.Must(dragonboat.NewNodeHost(settings))
	members := map[uint64]string{}
	for at, address := range addresses {
		members[uint64(at+1)] = address
	}
	drive.Check(host.StartReplica(members, false, func(_, _ uint64) sm.IStateMachine { return machine{} }, config.Config{
		ShardID: 1, ReplicaID: uint64(id), ElectionRTT: 10, HeartbeatRTT: 1, CheckQuorum: true, PreVote: true,
		SnapshotEntries: drive.SnapshotEntries, CompactionOverhead: drive.SnapshotEntries,
	}))
	session := host.GetNoOPSession(1)
	drive.Serve(drive.Member{
		Leads: func() bool {
			leader, _, isKnown, _ := host.GetLeaderID(1)
			return isKnown && leader == uint64(id)
		},
		Put: func(command []byte) error {
			limit, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			_, err := host.SyncPropose(limit, session, command)
			return err
		},
		Read: func(key string) error {
			limit, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			_, err := host.SyncRead(limit, 1, key)
			return err
		},
	})
}
