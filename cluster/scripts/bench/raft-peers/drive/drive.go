// Package drive holds the state machine, the clients and the JSON line protocol of both Go members.
package drive

import (
	"bufio"
	"encoding/gob"
	"encoding/json"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// SnapshotEntries approximates Holdfast's 64 MiB between snapshots. The last argument is the value size.
var SnapshotEntries = uint64((64 << 20) / (Must(strconv.Atoi(os.Args[4])) + 32))

func Must[T any](value T, err error) T {
	Check(err)
	return value
}

func Check(err error) {
	if err != nil {
		panic(err)
	}
}

func Arguments() (id int, directory string, addresses []string) {
	return Must(strconv.Atoi(os.Args[1])), os.Args[2], strings.Split(os.Args[3], ",")
}

type State struct {
	Values  map[string]string
	Applied int
}

var (
	lock  sync.RWMutex
	state = State{Values: map[string]string{}}
)

// Apply executes a put, which consists of the key's length in one byte, the key and the value.
func Apply(command []byte) {
	end := 1 + int(command[0])
	lock.Lock()
	state.Values[string(command[1:end])] = string(command[end:])
	state.Applied++
	lock.Unlock()
}

func Get(key string) string {
	lock.RLock()
	defer lock.RUnlock()
	return state.Values[key]
}

func Copy() State {
	lock.RLock()
	defer lock.RUnlock()
	return State{maps.Clone(state.Values), state.Applied}
}

func (s State) Save(to io.Writer) error { return gob.NewEncoder(to).Encode(s) }

func Load(from io.Reader) error {
	lock.Lock()
	defer lock.Unlock()
	state = State{Values: map[string]string{}}
	return gob.NewDecoder(from).Decode(&state)
}

type Member struct {
	Leads func() bool
	Put   func(command []byte) error
	Read  func(key string) error
}

type request struct {
	Kind                 string
	Clients, Bytes, Keys int
	Seconds              float64
}

func Serve(member Member) {
	out := json.NewEncoder(os.Stdout)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var load request
		Check(json.Unmarshal(lines.Bytes(), &load))
		if load.Kind != "status" {
			Check(out.Encode(measure(member, load)))
			continue
		}
		var used syscall.Rusage
		Check(syscall.Getrusage(syscall.RUSAGE_SELF, &used))
		lock.RLock()
		applied := state.Applied
		lock.RUnlock()
		Check(out.Encode(map[string]any{"leads": member.Leads(), "applied": applied, "cpu": (used.Utime.Nano() + used.Stime.Nano()) / 1000}))
	}
}

func measure(member Member, load request) map[string]any {
	var number, failed atomic.Int64
	var clients sync.WaitGroup
	times := make([][]float64, load.Clients)
	value := strings.Repeat("v", load.Bytes)
	began := time.Now()
	end := began.Add(time.Duration(load.Seconds * float64(time.Second)))
	for client := range times {
		clients.Go(func() {
			for at := time.Now(); at.Before(end); at = time.Now() {
				key := "key-" + strconv.Itoa(int(number.Add(1))%load.Keys)
				var err error
				if load.Kind == "read" {
					err = member.Read(key)
				} else {
					command := append(make([]byte, 0, 1+len(key)+len(value)), byte(len(key)))
					err = member.Put(append(append(command, key...), value...))
				}
				if err != nil {
					failed.Add(1)
					time.Sleep(10 * time.Millisecond)
					continue
				}
				times[client] = append(times[client], time.Since(at).Seconds()*1000)
			}
		})
	}
	clients.Wait()
	seconds := time.Since(began).Seconds()
	all := slices.Concat(times...)
	slices.Sort(all)
	result := map[string]any{"ops": len(all), "seconds": seconds, "failed": failed.Load()}
	if len(all) > 0 {
		result["p99"] = all[len(all)*99/100]
	}
	return result
}
