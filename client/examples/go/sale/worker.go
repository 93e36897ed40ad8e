package main

import (
	"context"
	"encoding/base64"
	"log"
	"math/rand"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/tuplet/tuplet/gen/go/tuplet/v1"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
)

// A handler passes tx to each read, and returns a report that completes or suspends the job.
// It runs again after a conflict, so it must have no side effects. If it returns an error, or the
// server rejects a change (CONDITION_FAILED, KEY_EXISTS), the job fails, and is retried later.
// If an increment must wait, the job waits for its turn.
type handler func(ctx context.Context, grid pb.GridServiceClient, job *pb.Assignment, tx *pb.Transaction) (*pb.Report, error)

// A worker runs the jobs of one stream as transactions.
type worker struct {
	stream pb.WorkerService_WorkClient
	grid   pb.GridServiceClient
	handle handler

	sending sync.Mutex
	lastID  atomic.Uint64
	replies sync.Map // from the id of a report to the channel for its reply
}

// serve runs each job in a goroutine, until the stream fails.
func (w *worker) serve(start *pb.WorkStart) error {
	w.send(&pb.WorkRequest{Start: start})
	for {
		response, err := w.stream.Recv()
		if err != nil {
			return err
		}
		if response.Ping != 0 {
			w.send(&pb.WorkRequest{Pong: response.Ping})
		}
		for _, warning := range response.Warnings {
			log.Print(warning)
		}
		for _, job := range response.Jobs {
			go w.run(job)
		}
		for _, reply := range response.Replies {
			if waiting, ok := w.replies.LoadAndDelete(reply.Id); ok {
				waiting.(chan *pb.ReportReply) <- reply
			}
		}
	}
}

// run completes or suspends a job. After an error, it returns the job to the space.
func (w *worker) run(job *pb.Assignment) {
	err := w.transact(job)
	if err == nil || reason(err) == "CLAIM_LOST" {
		return
	}
	log.Printf("job %d: %v", job.Stored.TupleId, err)
	settle := &pb.Settlement{Claim: job.Claim}
	if isTemporary(err) {
		// The pause is random, so that two jobs do not wait for each other again.
		pause := durationpb.New(time.Duration(rand.Int63n(int64(time.Second))))
		settle.Action = &pb.Settlement_Release{Release: &pb.ClaimRelease{RetryIn: pause}}
	} else {
		settle.Action = &pb.Settlement_Fail{Fail: &pb.ClaimFailure{Reason: err.Error()}}
	}
	w.send(&pb.WorkRequest{Reports: []*pb.Report{{Settle: settle}}})
}

// transact runs the handler and sends its report, until there is no conflict.
func (w *worker) transact(job *pb.Assignment) error {
	// Older transactions go first, so all attempts have the same id.
	id := uint64(time.Now().UnixMilli()*1024 + rand.Int63n(1024))
	for conflicts := uint32(0); ; conflicts++ {
		// With its place, a job that has waited gets what is reserved for it.
		tx := &pb.Transaction{Id: id, Conflicts: conflicts, Place: job.Stored.Job.GetPlace()}
		report, err := w.handle(w.stream.Context(), w.grid, job, tx)
		if err == nil {
			err = w.report(report)
		}
		if reason(err) == "MUST_WAIT" {
			err = w.wait(job, tx.Checks, details(err).Metadata["place"])
		}
		if reason(err) != "CONFLICT" {
			return err
		}
	}
}

// wait suspends a job until its turn comes, or until something changes that it has read.
func (w *worker) wait(job *pb.Assignment, checks [][]byte, encodedPlace string) error {
	place, err := base64.StdEncoding.DecodeString(encodedPlace)
	if err != nil {
		return err
	}
	wait := &pb.Settlement_WaitFor{WaitFor: &pb.Wait{Checks: checks, Place: place}}
	return w.report(&pb.Report{Settle: &pb.Settlement{Claim: job.Claim, Action: wait}})
}

// report sends a report, again if the server asks for that, and returns its outcome.
func (w *worker) report(report *pb.Report) error {
	report.Id = w.lastID.Add(1)
	for {
		waiting := make(chan *pb.ReportReply, 1)
		w.replies.Store(report.Id, waiting)
		w.send(&pb.WorkRequest{Reports: []*pb.Report{report}})
		select {
		case reply := <-waiting:
			if reply.ResendIn == nil {
				return status.ErrorProto(reply.Error)
			}
			time.Sleep(reply.ResendIn.AsDuration())
		case <-w.stream.Context().Done():
			return w.stream.Context().Err()
		}
	}
}

func (w *worker) send(request *pb.WorkRequest) {
	w.sending.Lock()
	defer w.sending.Unlock()
	w.stream.Send(request) // If it fails, Recv returns the error.
}

// isTemporary reports whether an error is not the job's fault, and should not count as its failure.
func isTemporary(err error) bool {
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.ResourceExhausted || reason(err) == "TUPLE_BUSY"
}

// reason returns Tuplet's name for an error, or "".
func reason(err error) string {
	return details(err).GetReason()
}

func details(err error) *errdetails.ErrorInfo {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info
		}
	}
	return nil
}
