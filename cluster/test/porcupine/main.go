// This command checks a history of register operations with Porcupine, and prints Ok, Illegal or Unknown.
//
// Standard input is a JSON array of the Operation type in ../linearizability.ts, with times in milliseconds.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

type operation struct {
	Kind, Key, Value string
	CalledAt         float64
	ReturnedAt       *float64
}

var registers = porcupine.Model{
	Partition: partitionByKey,
	Init:      func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		call := input.(operation)
		return call.Kind == "write" || call.Value == state, call.Value
	},
}

func partitionByKey(history []porcupine.Operation) (parts [][]porcupine.Operation) {
	byKey := map[string][]porcupine.Operation{}
	for _, call := range history {
		key := call.Input.(operation).Key
		byKey[key] = append(byKey[key], call)
	}
	for _, part := range byKey {
		parts = append(parts, part)
	}
	return parts
}

func main() {
	var calls []operation
	if err := json.NewDecoder(os.Stdin).Decode(&calls); err != nil {
		log.Fatal(err)
	}
	history := make([]porcupine.Operation, len(calls))
	for i, call := range calls {
		// A write with an unknown outcome may take effect at any later time.
		history[i] = porcupine.Operation{Input: call, Call: int64(call.CalledAt * 1e6), Return: math.MaxInt64}
		if call.ReturnedAt != nil {
			history[i].Return = int64(*call.ReturnedAt * 1e6)
		}
	}
	fmt.Print(porcupine.CheckOperationsTimeout(registers, history, 5*time.Minute))
}
