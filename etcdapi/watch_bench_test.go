package etcdapi

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// BenchmarkWatchFanOut delivers each write to 100 watches on one gRPC stream. The figures include the client.
func BenchmarkWatchFanOut(b *testing.B) {
	const watches = 100
	g := newRig(b, nil)
	stream, err := pb.NewWatchClient(g.conn).Watch(b.Context())
	if err != nil {
		b.Fatal(err)
	}
	receiveAll := func() {
		for range watches {
			if _, err := stream.Recv(); err != nil {
				b.Fatal(err)
			}
		}
	}
	for range watches {
		if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("key")}}}); err != nil {
			b.Fatal(err)
		}
	}
	receiveAll()
	b.ReportAllocs()
	for b.Loop() {
		g.store.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("key"), Value: make([]byte, 256)}})
		receiveAll()
	}
}
