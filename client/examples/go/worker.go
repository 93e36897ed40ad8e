package main

import (
	"context"
	"sync"

	pb "github.com/tuplet/tuplet/gen/go/tuplet/v1"
)

// work runs each job in a goroutine, until the stream fails.
func work(client pb.WorkerServiceClient, start *pb.WorkStart, handle func(*pb.Tuple) []*pb.Change) error {
	stream, err := client.Work(context.Background())
	if err != nil {
		return err
	}
	var sending sync.Mutex
	send := func(request *pb.WorkRequest) {
		sending.Lock()
		defer sending.Unlock()
		stream.Send(request) // If it fails, Recv returns the error.
	}
	run := func(job *pb.Assignment) {
		changes := []*pb.Change{{Kind: &pb.Change_Complete{Complete: job.Claim}}}
		changes = append(changes, handle(job.Stored.Tuple)...)
		send(&pb.WorkRequest{Reports: []*pb.Report{{Commit: &pb.Transaction{Changes: changes}}}})
	}
	send(&pb.WorkRequest{Start: start})
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		if response.Ping != 0 {
			send(&pb.WorkRequest{Pong: response.Ping})
		}
		for _, job := range response.Jobs {
			go run(job)
		}
	}
}
