package storespace

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

const crdResourceName = crdResource + "." + crdGroup

func putOfCRD(number, fields, fieldBytes int) *pb.InternalRaftRequest {
	value := strings.Repeat("{"+strings.Repeat("x", fieldBytes-2)+"}", fields)
	return &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: fmt.Appendf(nil, "%s/%d", crdKey, number), Value: []byte(value)}}
}

func TestGuard_CRDsAreLimitedBeforeTheHeapGrows(t *testing.T) {
	for _, c := range []struct {
		name                             string
		capacity                         uint64
		fields, fieldBytes, fewest, most int
	}{
		{"long descriptions", 1 << 30, 1000, 530, 30, 40},
		{"many fields", 1 << 30, 20_000, 26, 4, 6},
		{"30 MB of ordinary CRDs", 4 << 30, 400, 150, 500, 800},
	} {
		p := newTestPeer(100)
		p.capacity = c.capacity
		var err error
		admitted := 0
		for ; admitted <= c.most; admitted++ {
			if err = p.send(t, "admin create "+crdResourceName, putOfCRD(admitted, c.fields, c.fieldBytes)); err != nil {
				break
			}
		}
		if !apierrors.IsForbidden(err) || admitted < c.fewest {
			t.Errorf("%s: got %v after %d CRDs, want a refusal after %d to %d", c.name, err, admitted, c.fewest, c.most)
		}
	}
}

func TestGuard_CRDsBeyondTheLimitCanBeEditedAndDeleted(t *testing.T) {
	p := newTestPeer(100)
	for i := range 2 {
		must(t, p.Memory.Store.Apply(putOfCRD(i, 100_000, 2)).Err)
	}
	if err := p.send(t, "admin update "+crdResourceName, putOfCRD(0, 101_000, 2)); !apierrors.IsForbidden(err) {
		t.Errorf("got %v for a larger schema, want a refusal", err)
	}
	must(t, p.send(t, "admin patch "+crdResourceName, putOfCRD(0, 100_005, 2)))
	deletion := &pb.DeleteRangeRequest{Key: []byte(crdKey + "/0")}
	must(t, p.send(t, "admin delete "+crdResourceName, &pb.InternalRaftRequest{DeleteRange: deletion}))
	must(t, p.send(t, "admin create "+crdResourceName, putOfCRD(2, 1000, 2)))
}

func TestMemoryMonitor_WarnsOfStoredCRDsBeyondTheLimit(t *testing.T) {
	p := newTestPeer(100)
	p.capacity = 4 << 30
	for i := range 2 {
		must(t, p.send(t, "admin create "+crdResourceName, putOfCRD(i, 100_000, 2)))
	}
	if got := p.Memory.Warnings(); len(got) > 0 {
		t.Errorf("got %v with 4 GiB, want no warning", got)
	}
	p.capacity = 1 << 30
	if got := p.Memory.Warnings(); len(got) != 1 || !strings.Contains(got[0].Message, "stored CRDs") {
		t.Errorf("got %v with 1 GiB, want a warning about the CRDs", got)
	}
}

func TestMemoryMonitor_DoesNotServeCRDsBeyondTheMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPeer(100)
		p.capacity = 1 << 30
		for i, fields := range []int{100_000, 120_000, 10, 110_000} { // Two of the large ones fit.
			must(t, p.Memory.Store.Apply(putOfCRD(i, fields, 2)).Err)
		}
		wantUnserved := func(want ...string) {
			t.Helper()
			var got []string
			for _, name := range []string{"0", "1", "2", "3", "pods"} {
				if p.Memory.CheckServed(schema.GroupResource{Resource: name}) != nil {
					got = append(got, name)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("got the unserved CRDs %v, want %v", got, want)
			}
			<-time.After(unservedMaxAge)
		}
		wantUnserved("1")
		if got := p.Memory.Warnings(); len(got) != 1 || !strings.Contains(got[0].Message, "does not serve the 1 largest") {
			t.Errorf("got %v, want a warning about the unserved CRD", got)
		}
		terminating := putOfCRD(1, 120_000, 2)
		terminating.Put.Value = append(terminating.Put.Value, `"deletionTimestamp":"`...)
		must(t, p.Memory.Store.Apply(terminating).Err)
		<-time.After(unservedMaxAge)
		wantUnserved("3")
		must(t, p.Memory.Store.Apply(&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: terminating.Put.Key}}).Err)
		wantUnserved()
	})
}
