package main

import (
	"context"
	"math/rand"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/tuplet/tuplet/gen/go/tuplet/v1"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"
)

// A handler reads with tx, and returns the report that commits the job or makes it wait.
// It runs again after each conflict.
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

// run repeats a job's transaction until it has no conflict. After other errors, the job fails,
// and the server retries it.
func (w *worker) run(job *pb.Assignment) {
	tx := &pb.Transaction{Id: uint64(time.Now().UnixMilli()*1024 + rand.Int63n(1024))}
	for ; ; tx.Conflicts++ {
		report, err := w.handle(w.stream.Context(), w.grid, job, tx)
		if err == nil {
			err = w.report(report)
		}
		if err == nil {
			return
		}
		if why := reason(err); why != "CONFLICT" && why != "TUPLE_BUSY" {
			fail := &pb.Settlement_Fail{Fail: &pb.ClaimFailure{Reason: err.Error()}}
			w.send(&pb.WorkRequest{Reports: []*pb.Report{{Settle: &pb.Settlement{Claim: job.Claim, Action: fail}}}})
			return
		}
	}
}

// report sends a report, and waits for its outcome.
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

// reason returns Tuplet's name for an error, or "".
func reason(err error) string {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info.Reason
		}
	}
	return ""
}
