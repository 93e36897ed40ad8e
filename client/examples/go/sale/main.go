// Fills orders from stock, 8 at a time. The arguments are the addresses of the nodes.
package main

import (
	"context"
	"log"
	"os"
	"time"

	pb "github.com/tuplet/tuplet/gen/go/tuplet/v1"
	"google.golang.org/grpc"
)

const space = "default"

func text(value string) *pb.Value {
	return &pb.Value{Kind: &pb.Value_StringValue{StringValue: value}}
}

func integer(value int64) *pb.Value {
	return &pb.Value{Kind: &pb.Value_IntValue{IntValue: value}}
}

func tuple(fields ...*pb.Value) *pb.Tuple {
	return &pb.Tuple{Fields: fields}
}

func equal(value *pb.Value) *pb.Matcher {
	return &pb.Matcher{Kind: &pb.Matcher_Actual{Actual: value}}
}

func atLeast(value *pb.Value) *pb.Matcher {
	return &pb.Matcher{Kind: &pb.Matcher_Range{Range: &pb.Range{Lower: &pb.Bound{Value: value}}}}
}

func pattern(matchers ...*pb.Matcher) *pb.Template {
	return &pb.Template{Alternatives: []*pb.Pattern{{Matchers: matchers}}}
}

// orders matches ["order", id, item, amount].
func orders() *pb.Template {
	anyInt := &pb.Matcher{Kind: &pb.Matcher_Formal{Formal: pb.Kind_KIND_INT}}
	anyString := &pb.Matcher{Kind: &pb.Matcher_Formal{Formal: pb.Kind_KIND_STRING}}
	return pattern(equal(text("order")), anyInt, anyString, anyInt)
}

// stockDefinition declares ["stock", item, left], with one tuple for each item.
func stockDefinition() *pb.Definition {
	fields := []*pb.FieldDefinition{{Name: "item", Kind: pb.Kind_KIND_STRING}, {Name: "left", Kind: pb.Kind_KIND_INT}}
	return &pb.Definition{Tags: []*pb.Value{text("stock")}, Fields: fields, KeyFields: []string{"item"}, Unique: true}
}

// sellAt runs a worker on one node until the stream fails.
func sellAt(address string) error {
	connection, err := grpc.Dial(address, grpc.WithInsecure())
	if err != nil {
		return err
	}
	defer connection.Close()
	ctx := context.Background()
	grid := pb.NewGridServiceClient(connection)
	if _, err := grid.Define(ctx, &pb.DefineRequest{Space: space, Definition: stockDefinition()}); err != nil {
		return err
	}
	stream, err := pb.NewWorkerServiceClient(connection).Work(ctx)
	if err != nil {
		return err
	}
	seller := &worker{stream: stream, grid: grid, handle: sell}
	return seller.serve(&pb.WorkStart{Space: space, Template: orders(), Concurrency: 8})
}

func main() {
	nodes := os.Args[1:]
	if len(nodes) == 0 {
		log.Fatal("usage: sale HOST:PORT...")
	}
	for attempt := 0; ; attempt++ {
		log.Print(sellAt(nodes[attempt%len(nodes)]))
		time.Sleep(time.Second)
	}
}
