package why

import (
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
)

func podEntry(second int64, kind timeline.Kind, uid, message string) timeline.Entry {
	return timeline.Entry{Time: time.Unix(second, 0), Kind: kind, Object: "pod shop/db-0", UID: uid, Message: message}
}

func changeEntry(second int64, object, user, message string) timeline.Entry {
	return timeline.Entry{Time: time.Unix(second, 0), Kind: timeline.KindChange, Object: object, User: user, Message: message}
}

func describe(gaps []string, entries ...timeline.Entry) string {
	why, _ := describeDeletedPod(peer.WhyQuery{Kind: "pod", Namespace: "shop", Name: "db-0"}, timeline.Merge(map[string][]timeline.Entry{"a": entries}), gaps)
	return strings.Join(why.Explanation, "\n")
}

func TestDescribeDeletedPod_OnlyTheLastPodOfTheName(t *testing.T) {
	deletion := podEntry(40, timeline.KindDeletion, "new", "The pod was deleted from b")
	deletion.Workload = "statefulset/db"
	got := describe([]string{"c"},
		podEntry(1, timeline.KindExit, "old", "Old exit"), podEntry(2, timeline.KindDeletion, "old", "The pod was deleted from a"), changeEntry(3, "pods shop/db-0", "bob", "Deleted"),
		podEntry(10, timeline.KindExit, "new", "First exit"), podEntry(11, timeline.KindEvent, "new", "Warning event BackOff"),
		podEntry(20, timeline.KindExit, "new", "Second exit"), podEntry(21, timeline.KindEvent, "new", "Warning event BackOff"),
		changeEntry(30, "pods shop/db-0", "ann\x1bx", "Deleted"), deletion, podEntry(50, timeline.KindEvent, "old", "Late event"))
	const want = `Pod shop/db-0 no longer exists. It belonged to statefulset/db.
1970-01-01T00:00:30Z Its deletion was requested by ann x.
1970-01-01T00:00:40Z The pod was deleted from b.
Its last failed exits:
1970-01-01T00:00:10Z First exit.
1970-01-01T00:00:20Z Second exit.
Its last warning events:
1970-01-01T00:00:21Z Warning event BackOff.
This may be incomplete, because the entries of c could not be read.
To read the logs that its node still has, run:
kubectl tripod logs pod/db-0 -n shop`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestDescribeDeletedPod_NamesTheCauseOnlyIfItIsKnown(t *testing.T) {
	deletion, scaled := podEntry(9000, timeline.KindDeletion, "u", "The pod was deleted from b"), changeEntry(8990, "statefulsets shop/db", "ann", "Patched scale")
	for want, entries := range map[string][]timeline.Entry{
		"by ann: Patched scale (statefulsets shop/db)":                          {scaled, deletion},
		"owner or namespace.\nNo failed exit is recorded.":                      {changeEntry(1, "statefulsets shop/db", "ann", "Patched"), deletion},
		"Evicted.\n1970-01-01T02:30:00Z The pod was deleted from b.\nNo failed": {scaled, podEntry(8995, timeline.KindEviction, "u", "Evicted"), deletion},
		"The time at which it was removed is not recorded.":                     {podEntry(1, timeline.KindOOM, "", "Killed")},
	} {
		if got := describe(nil, entries...); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
	if got := describe(nil, scaled); got != "" {
		t.Errorf("without an entry about the pod: got %q, want no answer", got)
	}
}

func TestDescribeDeletedPod_BlamesNobodyForAnEarlierPod(t *testing.T) {
	deletion := podEntry(9000, timeline.KindDeletion, "new", "The pod was deleted from b")
	deletion.Created = time.Unix(100, 0)
	got := describe(nil, podEntry(1, timeline.KindOOM, "", "Killed"), changeEntry(50, "pods shop/db-0", "bob", "Deleted"), deletion)
	if want := describe(nil, deletion); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
