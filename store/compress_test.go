package store

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

func randomBytes(r *rand.Rand, n, alphabet int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.IntN(alphabet))
	}
	return b
}

// edited returns a copy of b in which a few short ranges are replaced.
func edited(r *rand.Rand, b []byte) []byte {
	b = bytes.Clone(b)
	for range r.IntN(6) {
		at := r.IntN(len(b) + 1)
		b = slices.Replace(b, at, min(at+r.IntN(20), len(b)), randomBytes(r, r.IntN(20), 256)...)
	}
	return b
}

func compressedVersions(s *Store) (n int) {
	s.view().scan(span{toEnd: true}, s.Revision(), func(v *Version) bool {
		if v.base != nil {
			n++
		}
		return true
	})
	return n
}

func TestDelta_RoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var e deltaEncoder
	for i := range 5000 {
		length := minMatch + r.IntN(1<<r.IntN(12))
		if i%500 == 0 {
			length = maxBaseLen
		}
		base := randomBytes(r, length, 1<<r.IntN(9))
		cut := r.IntN(length)
		value := edited(r, slices.Concat(base[cut:], base[:r.IntN(length)]))
		e.setBase(base)
		delta, ok := e.encode(nil, value, math.MaxInt)
		if got := applyDelta([]byte{7}, base, delta); !ok || got[0] != 7 || !bytes.Equal(got[1:], value) {
			t.Fatalf("case %d: got %x, want 07%x", i, got, value)
		}
		if _, ok := e.encode(nil, value, len(delta)-1); ok {
			t.Fatalf("case %d: a delta of %d bytes passed a lower limit", i, len(delta))
		}
	}
}

func TestCompression_MatchesUncompressedStore(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 2))
	values := []string{"", "x"}
	for _, length := range []int{minCompressedLen, 700} {
		base := randomBytes(r, length, 256)
		for range 5 {
			values = append(values, string(edited(r, base)))
		}
	}
	defer func(original *rapid.Generator[string]) { genValue = original }(genValue)
	genValue = rapid.SampledFrom(values)
	compressed := 0
	rapid.Check(t, func(t *rapid.T) {
		g := &rig{s: New(Options{CompressAbove: 1}), m: newModel()}
		plain := New(Options{CompressAbove: math.MaxInt64})
		apply := func(t *rapid.T, r *pb.InternalRaftRequest) {
			plain.Apply(proto.CloneOf(r))
			g.apply(t, r)
		}
		for id := range int64(3) {
			apply(t, &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 7 + id, TTL: 60}})
		}
		for range 10 {
			apply(t, &pb.InternalRaftRequest{Put: genPut(t)})
		}
		t.Repeat(map[string]func(*rapid.T){
			"put":   func(t *rapid.T) { apply(t, &pb.InternalRaftRequest{Put: genPut(t)}) },
			"txn":   func(t *rapid.T) { apply(t, &pb.InternalRaftRequest{Txn: genTxn(t, g.m.rev, 1)}) },
			"range": func(t *rapid.T) { checkCursorAndScan(t, g.s, plain, genSortedRange(t, g.m.rev)) },
			"watch": g.watch,
			"compact": func(t *rapid.T) {
				apply(t, &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: rapid.Int64Range(0, g.m.rev).Draw(t, "at")}})
			},
			"restore": func(t *rapid.T) {
				if err := g.s.Restore(bytes.NewReader(snapshotBytes(t, plain))); err != nil {
					t.Fatal(err)
				}
			},
			"": func(t *rapid.T) {
				compressed += compressedVersions(g.s)
				if !bytes.Equal(snapshotBytes(t, g.s), snapshotBytes(t, plain)) {
					t.Fatal("the snapshots differ")
				}
				if got, want := g.s.HistorySize(), plain.Size()-plain.CompactedSnapshot().Size(); got != want {
					t.Fatalf("got a history of %d bytes, want %d", got, want)
				}
				g.watches = slices.DeleteFunc(g.watches, func(w *modelWatch) bool { return !g.next(t, w) })
			},
		})
		g.checkRestored(t)
		var got, want pb.RangeResponse
		err := errors.Join(
			g.s.Snapshot().StreamVersions(func(kv *mvccpb.KeyValue, _ int64) error { got.Kvs = append(got.Kvs, proto.CloneOf(kv)); return nil }),
			plain.Snapshot().Versions(func(kv *mvccpb.KeyValue, _ int64) error { want.Kvs = append(want.Kvs, kv); return nil }))
		if err != nil || !proto.Equal(&got, &want) {
			t.Fatalf("StreamVersions: got %v, %v, want %v", &got, err, &want)
		}
	})
	if compressed < 100 {
		t.Errorf("got %d compressed values, want at least 100", compressed)
	}
}

// checkCursorAndScan compares OpenRange and Scan on s with Range on plain.
func checkCursorAndScan(t *rapid.T, s, plain *Store, r *pb.RangeRequest) {
	want, wantErr := plain.Range(&pb.RangeRequest{Key: r.Key, RangeEnd: r.RangeEnd, Revision: r.Revision})
	var kvs []*mvccpb.KeyValue
	err := s.Scan(r.Key, r.RangeEnd, r.Revision, func(v *Version) bool {
		kvs = append(kvs, v.KeyValue())
		return true
	})
	if err != wantErr || !proto.Equal(&pb.RangeResponse{Kvs: kvs}, &pb.RangeResponse{Kvs: want.GetKvs()}) {
		t.Fatalf("Scan: got %v, %v, want %v, %v", kvs, err, want, wantErr)
	}
	want, wantErr = plain.Range(r)
	cursor, err := s.OpenRange(r)
	if err != wantErr {
		t.Fatalf("OpenRange: got %v, want %v", err, wantErr)
	}
	if err != nil {
		return
	}
	got := &pb.RangeResponse{}
	for last := false; !last; {
		var part *pb.RangeResponse
		part, last = cursor.Next(2, 500)
		proto.Merge(got, part)
	}
	if !proto.Equal(got, want) {
		t.Fatalf("OpenRange: got %v, want %v", got, want)
	}
}

func TestCompression_ResumesAfterIncompressibleValues(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 3))
	s := New(Options{CompressAbove: 1})
	for i := range 3 * backoffFailures {
		mustApply(t, s, put(fmt.Sprint("a", i), string(randomBytes(r, 1000, 256))))
	}
	base := randomBytes(r, 1000, 256)
	for i := range 3 * backoffInterval {
		mustApply(t, s, put(fmt.Sprint("b", i), string(edited(r, base))))
	}
	if got := compressedVersions(s); got < backoffInterval {
		t.Errorf("got %d compressed values, want at least %d", got, backoffInterval)
	}
}

func TestTxn_RepeatedRangeSharesValues(t *testing.T) {
	s := New(Options{CompressAbove: 1})
	for _, key := range []string{"a", "b"} {
		mustApply(t, s, put(key, string(make([]byte, 1000))))
	}
	all := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z")}}}
	resp, err := s.Txn(&pb.TxnRequest{Success: []*pb.RequestOp{all, all}})
	if err != nil {
		t.Fatal(err)
	}
	if resp.Responses[0].GetResponseRange().Kvs[1] != resp.Responses[1].GetResponseRange().Kvs[1] {
		t.Error("got two copies of a value, want one")
	}
}

// podWrites returns the writes that create n pods and then report them as running, with 500 pods in progress at a time.
func podWrites(n int) (writes []*pb.InternalRaftRequest) {
	r := rand.New(rand.NewPCG(4, 4))
	for pods := range slices.Chunk(slices.Collect(testpods.Pods(n, 1000)), 500) {
		for _, pod := range pods {
			pending := *pod
			pending.Status.Reset()
			pending.ManagedFields = pending.ManagedFields[:1]
			writes = append(writes, put(testpods.Key(pod), string(testpods.Encode(&pending))))
		}
		for _, i := range r.Perm(len(pods)) {
			writes = append(writes, put(testpods.Key(pods[i]), string(testpods.Encode(pods[i]))))
		}
	}
	return writes
}

func applyAndCompact(t testing.TB, s *Store, writes []*pb.InternalRaftRequest) {
	for _, w := range writes {
		mustApply(t, s, proto.CloneOf(w))
	}
	mustApply(t, s, &pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: s.Revision()}})
}

// The snapshot has enough batches for the restore to reuse its frame buffers.
func TestCompression_ShrinksPods(t *testing.T) {
	s := New(Options{CompressAbove: 1})
	applyAndCompact(t, s, podWrites(4000))
	snapshot := snapshotBytes(t, s)
	for _, stage := range []string{"written", "restored"} {
		held, bases := 0, map[*Version]bool{nil: true}
		s.view().scan(span{toEnd: true}, s.Revision(), func(v *Version) bool {
			for _, part := range []*Version{v, v.base} {
				if !bases[part] {
					bases[part], held = true, held+len(part.data)
				}
			}
			return true
		})
		if held > len(snapshot)/4 {
			t.Errorf("%s: got %d bytes of values, want at most a quarter of %d", stage, held, len(snapshot))
		}
		if err := s.Restore(bytes.NewReader(snapshot)); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(snapshotBytes(t, s), snapshot) {
		t.Error("the snapshot changed in a restore")
	}
}

// The history has enough batches for the restore to reuse its frame buffers, and only its end is compressed.
func TestRestore_HistoryOutlivesFrameBuffers(t *testing.T) {
	s := New(Options{CompressAbove: batchBytes / 2})
	for _, w := range podWrites(3000) {
		mustApply(t, s, w)
	}
	snapshot := snapshotBytes(t, s)
	if len(snapshot) < 4*batchBytes {
		t.Fatalf("got a snapshot of %d bytes, want at least four batches", len(snapshot))
	}
	if err := s.Restore(bytes.NewReader(snapshot)); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(snapshotBytes(t, s), snapshot) {
		t.Error("the snapshot changed in a restore")
	}
}

// BenchmarkPods writes, restores and reads 10,000 pods, and reports the live heap per pod.
func BenchmarkPods(b *testing.B) {
	const pods = 10_000
	writes := podWrites(pods)
	liveHeap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	for _, above := range []int64{math.MaxInt64, 1} {
		source := New(Options{CompressAbove: above})
		applyAndCompact(b, source, writes)
		snapshot := snapshotBytes(b, source)
		run := func(name string, f func(*Store) error) {
			b.Run(fmt.Sprintf("%s/compressed=%v", name, above == 1), func(b *testing.B) {
				before := liveHeap()
				var s *Store
				for b.Loop() {
					s = New(Options{CompressAbove: above})
					if err := f(s); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric((liveHeap()-before)/pods, "live-B/pod")
				runtime.KeepAlive(s)
			})
		}
		run("write", func(s *Store) error { applyAndCompact(b, s, writes); return nil })
		run("restore", func(s *Store) error { return s.Restore(bytes.NewReader(snapshot)) })
		run("read", func(*Store) error {
			var buf []byte
			return source.Scan([]byte{0}, []byte{0}, 0, func(v *Version) bool { buf = v.AppendValue(buf[:0]); return true })
		})
	}
}
