// Reads the operations on a whole store as JSON (see history.ts), and prints Porcupine's verdict:
// Ok, Illegal, or Unknown if the search has timed out.
//
// With -explain, it also prints the operations at which the longest linearization is stuck.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

type state struct {
	// The value of each record, by its number. 0: there is no such record.
	values [32]int32
	// True after all operations that have returned. The others can then end without an effect.
	isOver bool
}

type fact struct {
	Values, Others map[int]int32
	Counted        []int
	Count          int
}

type operation struct {
	CalledNs, ReturnedNs int64
	Saw                  []fact
	Wrote, Added         map[int]int32
}

// The input of the operation that sets isOver.
type end struct{}

func (seen fact) holds(store state) bool {
	for record, value := range seen.Values {
		if store.values[record] != value {
			return false
		}
	}
	for record, value := range seen.Others {
		if store.values[record] == value {
			return false
		}
	}
	count := 0
	for _, record := range seen.Counted {
		if store.values[record] != 0 {
			count++
		}
	}
	return count == seen.Count
}

func step(before, input, _ any) (bool, any) {
	store := before.(state)
	op, isCall := input.(*operation)
	if !isCall || store.isOver {
		return true, state{isOver: true}
	}
	for _, seen := range op.Saw {
		if !seen.holds(store) {
			return false, before
		}
	}
	for record, value := range op.Wrote {
		store.values[record] = value
	}
	for record, delta := range op.Added {
		store.values[record] += delta
	}
	return true, store
}

func main() {
	explains := flag.Bool("explain", false, "print where the longest linearization is stuck")
	flag.Parse()
	var operations []*operation
	decoder := json.NewDecoder(os.Stdin)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&operations); err != nil {
		log.Fatal(err)
	}
	var history []porcupine.Operation
	for _, op := range operations {
		returnedNs := op.ReturnedNs
		if returnedNs == 0 {
			returnedNs = math.MaxInt64
		}
		history = append(history, porcupine.Operation{Input: op, Call: op.CalledNs, Return: returnedNs})
	}
	history = append(history, porcupine.Operation{Input: end{}, Call: math.MaxInt64 - 2, Return: math.MaxInt64 - 1})
	model := porcupine.Model{Init: func() any { return state{} }, Step: step}
	const timeout = 3 * time.Minute
	if !*explains {
		fmt.Print(porcupine.CheckOperationsTimeout(model, history, timeout))
		return
	}
	verdict, info := porcupine.CheckOperationsVerbose(model, history, timeout)
	fmt.Println(verdict)
	explain(operations, info.PartialLinearizations()[0])
}

func explain(operations []*operation, linearizations [][]int) {
	var longest []int
	for _, each := range linearizations {
		if len(each) > len(longest) {
			longest = each
		}
	}
	var store any = state{}
	isDone := map[int]bool{}
	for _, at := range longest {
		if at < len(operations) {
			_, store = step(store, operations[at], nil)
			isDone[at] = true
		}
	}
	fmt.Println("values:", store.(state).values)
	var stuckNs int64 = math.MaxInt64
	for at, op := range operations {
		if !isDone[at] && op.ReturnedNs != 0 && op.ReturnedNs < stuckNs {
			stuckNs = op.ReturnedNs
		}
	}
	for at, op := range operations {
		if !isDone[at] && op.CalledNs <= stuckNs {
			text, _ := json.Marshal(op)
			fmt.Println("open:", string(text))
		}
	}
}
