// Squares numbers, as worker.ts does, but in Go and with nothing but gRPC.
//
// Generate the client code with protoc-gen-go and protoc-gen-go-grpc, and start the worker:
//
//	go run client/examples/worker.go localhost:7447
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	tuplet "github.com/tuplet/tuplet/gen/go/tuplet/v1"
)

const lease = 10 * time.Second

var (
	space = &tuplet.SpaceRef{Name: "default"}
	// ["square", any int]
	jobs = &tuplet.Template{Alternatives: []*tuplet.Pattern{{Matchers: []*tuplet.Matcher{
		{Kind: &tuplet.Matcher_Actual{Actual: text("square")}},
		{Kind: &tuplet.Matcher_Formal{Formal: tuplet.Kind_KIND_INT}},
	}}}}
)

func text(value string) *tuplet.Value {
	return &tuplet.Value{Kind: &tuplet.Value_StringValue{StringValue: value}}
}

func integer(value int64) *tuplet.Value {
	return &tuplet.Value{Kind: &tuplet.Value_IntValue{IntValue: value}}
}

// square does the work: it turns the values of a tuple into those of its result.
func square(job []*tuplet.Value) []*tuplet.Value {
	n := job[1].GetIntValue()
	fmt.Printf("squaring %d\n", n)
	time.Sleep(200 * time.Millisecond)
	return []*tuplet.Value{text("squared"), integer(n), integer(n * n)}
}

// keep renews the session's lease. If that fails for too long, other workers get the job, and this
// one must stop.
func keep(sessions tuplet.SessionServiceClient, id uint64) {
	for kept := time.Now(); time.Since(kept) < lease; time.Sleep(lease / 3) {
		sent := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), lease/3)
		_, err := sessions.KeepSession(ctx, &tuplet.KeepSessionRequest{SessionId: id})
		cancel()
		if err == nil {
			kept = sent
		} else if status.Code(err) == codes.FailedPrecondition {
			break
		}
	}
	log.Fatal("the session has expired")
}

// retry sends a request until there is an answer.
func retry(send func() error) error {
	for {
		err := send()
		if status.Code(err) != codes.Unavailable {
			return err
		}
		time.Sleep(500 * time.Millisecond)
	}
}

func main() {
	address := "localhost:7447"
	if len(os.Args) > 1 {
		address = os.Args[1]
	}
	// If the connection breaks, calls wait, and gRPC tries to reconnect about every second.
	connection, err := grpc.Dial(address, grpc.WithInsecure(),
		grpc.WithDefaultCallOptions(grpc.WaitForReady(true)), grpc.WithBackoffMaxDelay(time.Second))
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	spaces := tuplet.NewTupleSpaceServiceClient(connection)
	sessions := tuplet.NewSessionServiceClient(connection)
	open := &tuplet.OpenSessionRequest{Lease: durationpb.New(lease), Name: "go"}
	session, err := sessions.OpenSession(ctx, open)
	if err != nil {
		log.Fatal(err)
	}
	go keep(sessions, session.SessionId)

	sequence := uint64(0)
	// The low watermark tells the server that all earlier operations are finished.
	next := func(lowWatermark uint64) *tuplet.OperationId {
		sequence++
		operation := &tuplet.SessionOperation{SessionId: session.SessionId, Sequence: sequence, LowWatermark: lowWatermark}
		return &tuplet.OperationId{Kind: &tuplet.OperationId_Session{Session: operation}}
	}
	for {
		answer, err := spaces.Take(ctx, &tuplet.TakeRequest{
			Space: space, Operation: next(sequence + 1), Template: jobs, Claim: &tuplet.ClaimOptions{},
		})
		if status.Code(err) == codes.Unavailable {
			// The lost answer may have contained a job. A higher low watermark returns it.
			err = retry(func() error {
				_, err := spaces.Acknowledge(ctx, &tuplet.AcknowledgeRequest{
					SessionId: session.SessionId, LowWatermark: sequence + 1,
				})
				return err
			})
			if err == nil {
				continue
			}
		}
		if err != nil {
			log.Fatal(err)
		}
		job := answer.Found
		// The take stays open until its claim has ended, so the low watermark is the same.
		settle := &tuplet.SettleRequest{
			Space: space, Operation: next(sequence),
			Claim: &tuplet.TupleVersion{TupleId: job.TupleId, Revision: job.Revision},
			Outcome: &tuplet.SettleRequest_Complete{Complete: &tuplet.Completion{
				Results: []*tuplet.WriteItem{{Tuple: &tuplet.Tuple{Fields: square(job.Tuple.Fields)}}},
			}},
		}
		// A repeated operation takes effect only once.
		err = retry(func() error {
			_, err := spaces.Settle(ctx, settle)
			return err
		})
		if err != nil {
			log.Print("the job is retried: ", err)
			time.Sleep(time.Second)
		}
	}
}
