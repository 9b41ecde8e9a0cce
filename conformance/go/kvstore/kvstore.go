// Package kvstore crash-tests any key-value store.
package kvstore

import (
	"fmt"
	"io"
	"log"
	"maps"
	"reflect"

	"holdfast/conformance/protocol"
)

// Store is the store under test. A write must be durable when its method returns. Values may be empty.
//
// The tests also call the methods of Deleter, Batcher and Getter if the store has them.
type Store interface {
	// Set sets key to value.
	Set(key string, value []byte) error
	// ReadAll returns all keys and their values, which must stay valid until the next call.
	ReadAll() (map[string][]byte, error)
	io.Closer
}

// Deleter is a store that can delete keys.
type Deleter interface {
	// Delete deletes key, which exists.
	Delete(key string) error
}

// Batcher is a store with atomic batches.
type Batcher interface {
	// SetAll sets several keys. After a crash, either all of them are set or none is.
	SetAll(values map[string][]byte) error
}

// Getter is a store that can read single keys.
type Getter interface {
	// Get returns the value of key, which exists. It must stay valid until the next call.
	Get(key string) ([]byte, error)
}

type request = protocol.Request[[]byte]

// Serve runs the adapter. Options such as {"syncsOnOpen": true} are added to the handshake.
func Serve[S Store](name string, open func(directory string, segmentBytes int) (S, error), options ...protocol.Reply) {
	calls, err := optionalCalls(reflect.TypeFor[S]())
	if err != nil {
		log.Fatal(err)
	}
	hello := protocol.Reply{"name": name, "kind": "key-value", "calls": calls}
	for _, option := range options {
		maps.Copy(hello, option)
	}
	var store Store
	protocol.Serve(hello, func(r request) (_ protocol.Reply, err error) {
		if r.Call == "open" {
			store, err = open(r.Directory, r.SegmentBytes)
			return nil, err
		}
		return handle(store, r)
	})
}

// optionalCalls rejects a type that may hide a method, because that method would go untested.
func optionalCalls(store reflect.Type) (calls []string, err error) {
	for _, optional := range []struct {
		call     string
		required reflect.Type
	}{
		{"delete", reflect.TypeFor[Deleter]()},
		{"setAll", reflect.TypeFor[Batcher]()},
		{"get", reflect.TypeFor[Getter]()},
	} {
		method := optional.required.Method(0)
		if store.Implements(optional.required) {
			calls = append(calls, optional.call)
		} else if _, exists := store.MethodByName(method.Name); exists {
			return nil, fmt.Errorf("the method %s of %v must have the type %v", method.Name, store, method.Type)
		} else if _, exists := reflect.PointerTo(store).MethodByName(method.Name); exists {
			return nil, fmt.Errorf("open must return *%v, because %s has a pointer receiver", store, method.Name)
		} else if store.Kind() == reflect.Interface {
			return nil, fmt.Errorf("open must return a concrete type, because %v would hide %s", store, method.Name)
		}
	}
	return calls, nil
}

func handle(store Store, r request) (protocol.Reply, error) {
	switch r.Call {
	case "close":
		return nil, store.Close()
	case "set":
		return nil, store.Set(r.Key, r.Value)
	case "delete":
		return nil, store.(Deleter).Delete(r.Key)
	case "setAll":
		return nil, store.(Batcher).SetAll(r.Values)
	case "get":
		value, err := store.(Getter).Get(r.Key)
		return protocol.Reply{"value": value}, err
	case "read":
		values, err := store.ReadAll()
		return protocol.Reply{"values": values}, err
	}
	return nil, fmt.Errorf("unexpected call %q", r.Call)
}
