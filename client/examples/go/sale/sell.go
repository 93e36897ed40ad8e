package main

import (
	"context"
	"fmt"

	pb "github.com/tuplet/tuplet/gen/go/tuplet/v1"
)

// sell handles ["order", id, item, amount]. If ["stock", item, left] has enough, it subtracts the
// amount and writes ["sold", id]. Otherwise the job waits, and runs again when the stock changes.
func sell(ctx context.Context, grid pb.GridServiceClient, job *pb.Assignment, tx *pb.Transaction) (*pb.Report, error) {
	order := job.Stored.Tuple.Fields
	id, item, amount := order[1], order[2], order[3].GetIntValue()
	if amount < 1 {
		return nil, fmt.Errorf("the amount must be at least 1, but is %d", amount)
	}
	stock, err := grid.Get(ctx, &pb.GetRequest{Space: space, Tag: text("stock"), Keys: []*pb.Value{item}, Transaction: tx})
	if err != nil {
		return nil, err
	}
	tx.Checks = append(tx.Checks, stock.Check)
	var left int64
	if len(stock.Found) > 0 {
		left = stock.Found[0].Tuple.Fields[2].GetIntValue()
	}
	if left < amount {
		wait := &pb.Settlement_WaitFor{WaitFor: &pb.Wait{Checks: tx.Checks}}
		return &pb.Report{Settle: &pb.Settlement{Claim: job.Claim, Action: wait}}, nil
	}
	tx.Changes = []*pb.Change{
		{Kind: &pb.Change_Complete{Complete: job.Claim}},
		{Kind: &pb.Change_Put{Put: &pb.Put{Tuple: tuple(text("stock"), item, integer(left-amount))}}},
		{Kind: &pb.Change_Write{Write: &pb.NewTuple{Tuple: tuple(text("sold"), id)}}},
	}
	return &pb.Report{Commit: tx}, nil
}
