// Sells from a stock, 8 orders at a time. The arguments are the addresses of the nodes.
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

// orders matches ["order", id, item, amount].
func orders() *pb.Template {
	tag := &pb.Matcher{Kind: &pb.Matcher_Actual{Actual: text("order")}}
	anyInt := &pb.Matcher{Kind: &pb.Matcher_Formal{Formal: pb.Kind_KIND_INT}}
	anyString := &pb.Matcher{Kind: &pb.Matcher_Formal{Formal: pb.Kind_KIND_STRING}}
	return &pb.Template{Alternatives: []*pb.Pattern{{Matchers: []*pb.Matcher{tag, anyInt, anyString, anyInt}}}}
}

// sellAt works through one node, until that fails.
func sellAt(address string) error {
	connection, err := grpc.Dial(address, grpc.WithInsecure())
	if err != nil {
		return err
	}
	defer connection.Close()
	ctx := context.Background()
	grid := pb.NewGridServiceClient(connection)
	stock := &pb.Definition{Tags: []*pb.Value{text("stock")}, KeyFields: []string{"1"}, Unique: true}
	if _, err := grid.Define(ctx, &pb.DefineRequest{Space: space, Definition: stock}); err != nil {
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
	for attempt := 0; ; attempt++ {
		log.Print(sellAt(nodes[attempt%len(nodes)]))
		time.Sleep(time.Second)
	}
}
