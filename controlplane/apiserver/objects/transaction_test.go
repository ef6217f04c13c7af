package objects_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/kubernetes/pkg/apis/core"
)

// A client resumes after the revision of its last event, so it would never get the rest of a transaction.
func TestWatch_InProcessEndsOnlyBetweenRevisions(t *testing.T) {
	const perTransaction = 100
	for cause, transactions := range map[string]int{"stall": 3, "compaction": 3, "full queue": 1320} {
		r := podRig(t)
		synctest.Test(t, func(t *testing.T) {
			r.t = t
			ctx := request.WithUser(t.Context(), &user.DefaultInfo{Name: user.APIServerUser})
			w := startWatch(ctx, t, r.newResource(), root, podListOptions("", "", 1))
			txn, value := &pb.TxnRequest{}, must(runtime.Encode(r.codec, &core.Pod{}))
			for i := range perTransaction {
				put := &pb.PutRequest{Key: fmt.Append(nil, "/registry", root, "/here/", i), Value: value}
				txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
			}
			for range transactions {
				r.applyRaftRequest(&pb.InternalRaftRequest{Txn: txn})
				synctest.Wait()
			}
			pause := time.Duration(0)
			switch cause {
			case "stall":
				pause = 6 * time.Second
			case "compaction":
				pause = time.Second
				r.compact(r.store.Revision())
			}
			got := 0
			for range w.ResultChan() {
				got++
				time.Sleep(pause)
			}
			if got == 0 || got%perTransaction != 0 {
				t.Errorf("%s: got %d events before the end, want a multiple of %d", cause, got, perTransaction)
			}
		})
	}
}
