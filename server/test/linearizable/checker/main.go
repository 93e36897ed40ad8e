// Reads the operations on one tag as JSON (see history.ts), and prints Porcupine's verdict:
// Ok, Illegal, or Unknown if the search has timed out.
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

// The value of each key. 0: the key has no tuple.
type state [3]int

type operation struct {
	CalledNs, ReturnedNs int64
	Saw, SawOther, Wrote map[int]int
	IsUnknown            bool
}

func (op operation) fits(values state) bool {
	for key, value := range op.Saw {
		if values[key] != value {
			return false
		}
	}
	for key, value := range op.SawOther {
		if values[key] == value {
			return false
		}
	}
	return true
}

func step(before, input, _ any) (bool, any) {
	values, op := before.(state), input.(operation)
	if !op.fits(values) {
		return op.IsUnknown, values
	}
	for key, value := range op.Wrote {
		values[key] = value
	}
	return true, values
}

func main() {
	var operations []operation
	decoder := json.NewDecoder(os.Stdin)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&operations); err != nil {
		log.Fatal(err)
	}
	var history []porcupine.Operation
	for _, op := range operations {
		if op.ReturnedNs == 0 {
			op.ReturnedNs = math.MaxInt64
		}
		history = append(history, porcupine.Operation{Input: op, Call: op.CalledNs, Return: op.ReturnedNs})
	}
	model := porcupine.Model{Init: func() any { return state{} }, Step: step}
	fmt.Print(porcupine.CheckOperationsTimeout(model, history, 2*time.Minute))
}
