package main

import (
	"context"
	"fmt"

	pb "github.com/tuplet/tuplet/gen/go/tuplet/v1"
)

// sell handles ["order", id, item, amount]. It waits until ["stock", item, left] has enough,
// subtracts the amount, and writes ["sold", id].
func sell(_ context.Context, _ pb.GridServiceClient, job *pb.Assignment, tx *pb.Transaction) (*pb.Report, error) {
	order := job.Stored.Tuple.Fields
	id, item, amount := order[1], order[2], order[3].GetIntValue()
	if amount < 1 {
		return nil, fmt.Errorf("the amount must be at least 1, but is %d", amount)
	}
	enough := pattern(equal(text("stock")), equal(item), atLeast(integer(amount)))
	subtract := &pb.Increment{Template: enough, FieldIndex: 2, Delta: integer(-amount), WillWait: true}
	tx.Changes = []*pb.Change{
		{Kind: &pb.Change_Complete{Complete: job.Claim}},
		{Kind: &pb.Change_Increment{Increment: subtract}},
		{Kind: &pb.Change_Write{Write: &pb.NewTuple{Tuple: tuple(text("sold"), id)}}},
	}
	return &pb.Report{Commit: tx}, nil
}
