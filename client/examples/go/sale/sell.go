package main

import (
	"context"

	pb "github.com/tuplet/tuplet/gen/go/tuplet/v1"
)

// sell runs the transaction of a job ["order", id, item, amount]. It waits until
// ["stock", item, left] has enough, subtracts the amount, and writes ["sold", id].
func sell(ctx context.Context, grid pb.GridServiceClient, job *pb.Assignment, tx *pb.Transaction) (*pb.Report, error) {
	order := job.Stored.Tuple.Fields
	id, item, amount := order[1], order[2], order[3].GetIntValue()
	stock, err := grid.Get(ctx, &pb.GetRequest{Space: space, Tag: text("stock"), Keys: []*pb.Value{item}, Transaction: tx})
	if err != nil {
		return nil, err
	}
	checks := [][]byte{stock.Check}
	var left int64
	if len(stock.Found) > 0 {
		left = stock.Found[0].Tuple.Fields[2].GetIntValue()
	}
	if left < amount {
		wait := &pb.Settlement_WaitFor{WaitFor: &pb.Wait{Checks: checks}}
		return &pb.Report{Settle: &pb.Settlement{Claim: job.Claim, Action: wait}}, nil
	}
	changes := []*pb.Change{
		{Kind: &pb.Change_Complete{Complete: job.Claim}},
		{Kind: &pb.Change_Put{Put: &pb.Put{Tuple: tuple(text("stock"), item, integer(left-amount))}}},
		{Kind: &pb.Change_Write{Write: &pb.NewTuple{Tuple: tuple(text("sold"), id)}}},
	}
	return &pb.Report{Commit: &pb.Transaction{Id: tx.Id, Conflicts: tx.Conflicts, Checks: checks, Changes: changes}}, nil
}
