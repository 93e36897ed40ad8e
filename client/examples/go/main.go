// Turns each job ["sleep", id, milliseconds] into ["slept", id], 8 at a time. The arguments are the
// addresses of the nodes.
package main

import (
	"log"
	"os"
	"time"

	pb "github.com/tuplet/tuplet/gen/go/tuplet/v1"
	"google.golang.org/grpc"
)

func text(value string) *pb.Value {
	return &pb.Value{Kind: &pb.Value_StringValue{StringValue: value}}
}

func sleep(job *pb.Tuple) []*pb.Change {
	time.Sleep(time.Duration(job.Fields[2].GetIntValue()) * time.Millisecond)
	result := &pb.Tuple{Fields: []*pb.Value{text("slept"), job.Fields[1]}}
	return []*pb.Change{{Kind: &pb.Change_Write{Write: &pb.NewTuple{Tuple: result}}}}
}

func main() {
	tag := &pb.Matcher{Kind: &pb.Matcher_Actual{Actual: text("sleep")}}
	anyInt := &pb.Matcher{Kind: &pb.Matcher_Formal{Formal: pb.Kind_KIND_INT}}
	jobs := &pb.Template{Alternatives: []*pb.Pattern{{Matchers: []*pb.Matcher{tag, anyInt, anyInt}}}}
	start := &pb.WorkStart{Space: "default", Template: jobs, Concurrency: 8}
	nodes := os.Args[1:]
	for attempt := 0; ; attempt++ {
		connection, err := grpc.Dial(nodes[attempt%len(nodes)], grpc.WithInsecure())
		if err != nil {
			log.Fatal(err)
		}
		log.Print(work(pb.NewWorkerServiceClient(connection), start, sleep))
		connection.Close()
		time.Sleep(time.Second)
	}
}
