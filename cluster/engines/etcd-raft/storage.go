package main

import (
	"slices"
	"unsafe"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Error codes that the host returns instead of a term or length.
const (
	compacted   = -1
	unavailable = -2
)

//go:wasmimport storage firstIndex
func hostFirstIndex() float64

//go:wasmimport storage lastIndex
func hostLastIndex() float64

//go:wasmimport storage term
func hostTerm(index float64) float64

// hostEntries encodes the entries in [low, high) and returns the length. Fetch the bytes with hostTake.
//
//go:wasmimport storage entries
func hostEntries(low, high, maxBytes float64) float64

// hostSnapshot encodes the index, term and members of the latest snapshot, and returns the length.
//
//go:wasmimport storage snapshot
func hostSnapshot() float64

//go:wasmimport storage take
func hostTake(into unsafe.Pointer)

// storage implements raft.Storage on top of the host's store. To avoid frequent host calls, it caches the
// most recent entries and the first index as of the last tick. A stale first index is safe, because the host
// reports entries that have been purged since then as compacted.
type storage struct {
	hardState *pb.HardState
	members   *pb.ConfState
	first     uint64
	cached    []*pb.Entry
	// Size of the entries in the backing array of cached, including any that were truncated.
	cachedBytes int
}

var logStorage *storage

const (
	maxCachedBytes     = 1 << 20
	entryOverheadBytes = 256
	// minEntryBytes is about what the library counts for a small entry, including its index and term.
	minEntryBytes = 16
)

func (s *storage) updateCache(snapshot *pb.Snapshot, entries []*pb.Entry) {
	if !raft.IsEmptySnap(snapshot) {
		s.first, s.cached = snapshot.GetMetadata().GetIndex()+1, nil
	}
	if len(entries) == 0 {
		return
	}
	s.cached = append(s.cached[:s.cacheOffset(entries[0].GetIndex())], entries...)
	for _, entry := range entries {
		s.cachedBytes += cacheCost(entry)
	}
	if s.cachedBytes > maxCachedBytes {
		s.shrinkCache()
	}
}

// shrinkCache keeps the newest entries that fit in half of the limit, and always the last one.
func (s *storage) shrinkCache() {
	from := len(s.cached) - 1
	s.cachedBytes = cacheCost(s.cached[from])
	for ; from > 0 && s.cachedBytes+cacheCost(s.cached[from-1]) <= maxCachedBytes/2; from-- {
		s.cachedBytes += cacheCost(s.cached[from-1])
	}
	s.cached = append([]*pb.Entry(nil), s.cached[from:]...)
}

func cacheCost(entry *pb.Entry) int { return len(entry.GetData()) + entryOverheadBytes }

// cacheOffset returns the position of index in the cache, or 0 if the cache is empty or starts after index.
func (s *storage) cacheOffset(index uint64) int {
	if len(s.cached) == 0 || index < s.cached[0].GetIndex() {
		return 0
	}
	return int(index - s.cached[0].GetIndex())
}

func (s *storage) InitialState() (*pb.HardState, *pb.ConfState, error) {
	return s.hardState, s.members, nil
}

func (s *storage) Entries(low, high, maxBytes uint64) ([]*pb.Entry, error) {
	if len(s.cached) > 0 && low >= s.cached[0].GetIndex() {
		return limitSize(s.cached[s.cacheOffset(low):s.cacheOffset(high)], maxBytes), nil
	}
	reply, err := take(hostEntries(float64(low), float64(min(high, low+maxBytes/minEntryBytes+1)), float64(maxBytes)*placeholderScale))
	return reply.entries(low), err
}

func (s *storage) Term(index uint64) (uint64, error) {
	if len(s.cached) > 0 && index >= s.cached[0].GetIndex() {
		return s.cached[s.cacheOffset(index)].GetTerm(), nil
	}
	term := hostTerm(float64(index))
	return uint64(max(term, 0)), toError(term)
}

func (s *storage) FirstIndex() (uint64, error) { return s.first, nil }

func (s *storage) LastIndex() (uint64, error) {
	if len(s.cached) > 0 {
		return s.cached[len(s.cached)-1].GetIndex(), nil
	}
	return uint64(hostLastIndex()), nil
}

func (s *storage) Snapshot() (*pb.Snapshot, error) {
	reply, err := take(hostSnapshot())
	if err != nil {
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	metadata := &pb.SnapshotMetadata{Index: new(reply.number()), Term: new(reply.number()), ConfState: reply.members()}
	return &pb.Snapshot{Metadata: metadata}, nil
}

// limitSize returns the longest prefix with at most maxBytes, but always includes the first entry.
// It is a copy, because the library may hold it after the cache has shrunk.
func limitSize(entries []*pb.Entry, maxBytes uint64) []*pb.Entry {
	size := uint64(0)
	for i, entry := range entries {
		size += uint64(max(len(entry.GetData()), minEntryBytes))
		if i > 0 && size > maxBytes {
			return slices.Clone(entries[:i])
		}
	}
	return slices.Clone(entries)
}

func take(length float64) (reader, error) {
	if err := toError(length); err != nil || length == 0 {
		return reader{}, err
	}
	reply := make([]byte, int(length))
	hostTake(unsafe.Pointer(unsafe.SliceData(reply)))
	return reader{reply}, nil
}

func toError(reply float64) error {
	switch reply {
	case compacted:
		return raft.ErrCompacted
	case unavailable:
		return raft.ErrUnavailable
	default:
		return nil
	}
}
