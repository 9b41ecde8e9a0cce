// The worker for raft-wal, raft-boltdb and etcd's WAL. See logs.ts for its commands.
package main

import (
	"bufio"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	boltdb "github.com/hashicorp/raft-boltdb/v2"
	raftwal "github.com/hashicorp/raft-wal"
	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	etcdwal "go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

var payload = make([]byte, 1<<20)

type request struct {
	ms, calls, entries, bytes, writers, purgeBytes, groups uint64
}

// Exactly one of store and etcd is set.
type log struct {
	store                                 raft.LogStore
	etcd                                  *etcdwal.WAL
	close                                 func() error
	directory                             string
	last, term, purgeIndex, unpurgedBytes uint64
	steadyTurns                           int
}

func open(kind, directory string, segmentBytes int) *log {
	l := &log{directory: directory, term: 1}
	switch kind {
	case "raft-wal":
		store := must(raftwal.Open(directory, raftwal.WithSegmentSize(segmentBytes)))
		l.store, l.close = store, store.Close
	case "raft-boltdb":
		options := &bbolt.Options{FreelistType: bbolt.FreelistMapType}
		store := must(boltdb.New(boltdb.Options{Path: directory + "/db", BoltOptions: options}))
		l.store, l.close = store, store.Close
	case "etcd-wal":
		l.etcd = must(etcdwal.Create(zap.NewNop(), directory+"/wal", nil))
		l.close = l.etcd.Close
	}
	return l
}

func (l *log) save(count uint64, r request) {
	if r.purgeBytes > 0 && l.unpurgedBytes >= r.purgeBytes {
		if l.purgeIndex > 0 {
			l.purge(l.purgeIndex)
		}
		l.purgeIndex, l.unpurgedBytes = l.last, 0
	}
	if l.etcd != nil {
		entries := make([]*raftpb.Entry, count)
		for i := range count {
			entries[i] = &raftpb.Entry{Index: new(l.last + 1 + i), Term: &l.term, Data: payload[:r.bytes]}
		}
		check(l.etcd.Save(&raftpb.HardState{}, entries))
	} else {
		entries := make([]*raft.Log, count)
		for i := range count {
			entries[i] = &raft.Log{Index: l.last + 1 + i, Term: l.term, Data: payload[:r.bytes]}
		}
		check(l.store.StoreLogs(entries))
	}
	l.last += count
	l.unpurgedBytes += count * r.bytes
}

func (l *log) purge(through uint64) {
	if l.etcd == nil {
		check(l.store.DeleteRange(must(l.store.FirstIndex()), through))
		return
	}
	check(l.etcd.SaveSnapshot(&walpb.Snapshot{Index: &through, Term: new(uint64(1)), ConfState: &raftpb.ConfState{}}))
	check(l.etcd.ReleaseLockTo(through))
	go func() { // etcd also deletes released files in the background.
		for _, name := range must(filepath.Glob(l.directory + "/wal/*.wal")) {
			file, err := fileutil.TryLockFile(name, os.O_WRONLY, 0o600)
			if err != nil {
				return
			}
			os.Remove(name)
			file.Close()
		}
	}()
}

// These stores take one writer, so their Raft libraries batch in front of them.
func (l *log) saveConcurrently(r request) []float64 {
	queue := make(chan chan bool, r.writers)
	defer close(queue)
	go func() {
		for first := range queue {
			group := []chan bool{first}
			for len(queue) > 0 {
				group = append(group, <-queue)
			}
			l.save(r.entries*uint64(len(group)), r)
			for _, done := range group {
				done <- true
			}
		}
	}()
	var writers sync.WaitGroup
	times := make([][]float64, r.writers)
	for writer := range times {
		writers.Go(func() {
			done := make(chan bool, 1)
			times[writer] = repeat(r, func() {
				queue <- done
				<-done
			})
		})
	}
	writers.Wait()
	return slices.Concat(times...)
}

func (l *log) read(from uint64, r request) {
	for index := from; index < from+r.entries; index++ {
		var entry raft.Log
		check(l.store.GetLog(index, &entry))
		if entry.Index != index || uint64(len(entry.Data)) != r.bytes {
			panic("wrong entry")
		}
	}
}

func (l *log) replace(r request) {
	if l.etcd == nil {
		check(l.store.DeleteRange(l.last-r.entries+1, l.last))
	}
	l.last -= r.entries
	l.term++
	l.save(1, r)
}

func (l *log) steady(group int, r request) {
	turn := l.steadyTurns
	l.steadyTurns++
	if group%10 == 0 {
		if turn%20 != group/10%20 {
			return
		}
	} else if turn%10 == group%10 {
		l.purge(l.last - 100)
	}
	l.save(r.entries, r)
}

// raft-wal preallocates each segment, so its default of 64 MiB would take 62.5 GiB for 1,000 groups.
const groupSegmentBytes = 4 << 20

// Runs a command on every log, with a goroutine for each, and waits for all of them.
func runOnGroups(logs []*log, command string, r request) {
	var groups sync.WaitGroup
	for group := range logs {
		groups.Go(func() {
			switch command {
			case "open":
				directory := filepath.Join(os.Args[2], fmt.Sprint("group-", group))
				check(os.MkdirAll(directory, 0o700))
				l := open(os.Args[1], directory, groupSegmentBytes)
				if l.last = must(l.store.LastIndex()); l.last != r.entries {
					panic(fmt.Sprintf("expected %d entries, found %d", r.entries, l.last))
				}
				logs[group] = l
			case "save":
				logs[group].save(r.entries, r)
			case "steady":
				logs[group].steady(group, r)
			case "close":
				check(logs[group].close())
			}
		})
	}
	groups.Wait()
}

func since(t time.Time) float64 { return float64(time.Since(t)) / 1e6 }

func repeat(r request, call func()) (times []float64) {
	for began := time.Now(); uint64(len(times)) < r.calls && since(began) < float64(r.ms); {
		t := time.Now()
		call()
		times = append(times, since(t))
	}
	return
}

func main() {
	rand.Read(payload)
	var l *log
	var groupLogs []*log
	random, position := uint64(1), uint64(0)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		command, numbers, _ := strings.Cut(lines.Text(), " ")
		var r request
		must(fmt.Sscan(numbers, &r.ms, &r.calls, &r.entries, &r.bytes, &r.writers, &r.purgeBytes, &r.groups))
		call := map[string]func(){
			"open":    func() { l = open(os.Args[1], os.Args[2], raftwal.DefaultSegmentSize) },
			"close":   func() { check(l.close()) },
			"save":    func() { l.save(r.entries, r) },
			"replace": func() { l.replace(r) },
			"scan": func() {
				position = (position + r.entries) % l.last
				l.read(1+position, r)
			},
			"get": func() {
				random = random * 48271 % 2147483647
				l.read(1+random%l.last, r)
			},
		}[command]
		if r.groups > 0 {
			if command == "open" {
				groupLogs = make([]*log, r.groups)
			}
			call = func() { runOnGroups(groupLogs, command, r) }
		}
		var times []float64
		began := time.Now()
		if r.writers > 1 {
			times = l.saveConcurrently(r)
		} else {
			times = repeat(r, call)
		}
		check(json.NewEncoder(os.Stdout).Encode(map[string]any{"ms": since(began), "times": times}))
	}
}
