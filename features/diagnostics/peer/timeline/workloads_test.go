package timeline

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func exitOf(namespace, pod, workload string) Entry {
	return Entry{Kind: KindExit, Object: "pod " + namespace + "/" + pod, Namespace: namespace, NamespaceUID: "uid-" + namespace, Workload: workload, Message: pod}
}

func TestRecorder_NoisyPodAndNamespaceHideNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		r := NewRecorder(dir, slog.New(slog.DiscardHandler))
		r.Add(exitOf("bank", "early", ""), exitOf("shop", "neighbor", ""))
		r.Add(slices.Repeat([]Entry{exitOf("shop", "loop", "")}, 2*burstEntries)...)
		r.Add(exitOf("shop", "after-loop", ""))
		for round := range 10 { // This fills the files several times.
			for i := range 2 * burstEntries {
				e := exitOf("shop", fmt.Sprint("job-", round, "-", i), "job/noisy")
				e.Message += strings.Repeat(" x", 200)
				r.Add(e)
			}
			time.Sleep(summaryInterval)
		}
		r.Add(exitOf("bank", "late", ""))
		r.Close()
		got := messages(Merge(map[string][]Entry{"a": Read(dir).Entries}))
		for _, want := range []string{"early", "neighbor", "loop", "after-loop", "late"} {
			if !slices.Contains(got, want) {
				t.Errorf("got %d entries without %q", len(got), want)
			}
		}
		for _, suffix := range []string{"", rotatedSuffix} {
			info, err := os.Stat(filepath.Join(dir, entryFile(KindExit).path+suffix))
			if err != nil || info.Size() > maxEntryFileBytes {
				t.Errorf("got %v, %v, want a file within the limit", info, err)
			}
		}
	})
}

func TestProperty_FairShareFitsAndKeepsTheNewestOfEachNamespace(t *testing.T) {
	property.Check(t, 50, func(t *rapid.T) {
		var entries []Entry
		for i, namespace := range rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "c"}), 0, 10).Draw(t, "bursts") {
			for j := range rapid.IntRange(1, 100).Draw(t, "size") {
				entries = append(entries, exitOf(namespace, fmt.Sprintf("%d-%03d", i, j), "job/x"))
			}
		}
		budget := rapid.IntRange(3*namespaceRound*200, 50000).Draw(t, "budget")
		kept := fairShare(entries, budget)
		encoded, err := json.Marshal(kept)
		if err != nil || len(encoded) > budget+1 || len(kept) < len(entries) && len(encoded) < budget-200 {
			t.Fatalf("got %d of %d entries in %d bytes, %v, want the budget of %d used", len(kept), len(entries), len(encoded), err, budget)
		}
		for _, uid := range []string{"uid-a", "uid-b", "uid-c"} {
			all, got := ForNamespace(entries, uid), ForNamespace(kept, uid)
			if len(got) < min(len(all), namespaceRound) || !slices.Equal(got, all[:len(got)]) {
				t.Fatalf("%s: got %q, want the first entries of %q", uid, messages(got), messages(all))
			}
		}
	})
}

func TestProperty_MembersSeeOnlyTheirNamespace(t *testing.T) {
	uids := rapid.SampledFrom([]string{"", "old", "new"})
	property.Check(t, 200, func(t *rapid.T) {
		e := Entry{
			Kind: rapid.SampledFrom(kinds).Draw(t, "kind"), Namespace: "shop", NamespaceUID: uids.Draw(t, "entry"),
			Object: rapid.SampledFrom([]string{"pods shop/web", "secrets shop/key"}).Draw(t, "object"),
			User:   rapid.SampledFrom([]string{"ann", "system:serviceaccount:bank:ci", "system:serviceaccount:shop:ci as system:serviceaccount:bank:ci"}).Draw(t, "user"),
		}
		member := uids.Draw(t, "member")
		got := ForNamespace([]Entry{e}, member)
		own, change := member != "" && member == e.NamespaceUID, e.Kind == KindChange || e.Kind == KindAutomation
		if len(got) > 0 && (!own || strings.Contains(got[0].User, "bank") || change && strings.HasPrefix(e.Object, "secrets")) {
			t.Fatalf("a member of %q got %+v", member, got)
		}
		if len(got) == 0 && own && e.Kind.fromWorkloads() {
			t.Fatalf("a member of %q did not get %+v", member, e)
		}
	})
}

func TestPodHistory_HasThePodAndWhatCanEndIt(t *testing.T) {
	dir := t.TempDir()
	r := NewRecorder(dir, slog.New(slog.DiscardHandler))
	r.Add(exitOf("shop", "web", "deployment/front"), exitOf("shop", "web-2", ""), exitOf("shop2", "web", ""))
	for _, object := range []string{"pods shop/web", "deployments shop/front", "deployments shop/other", "namespaces shop", "namespaces shop2"} {
		r.Add(Entry{Kind: KindChange, Object: object, Message: object})
	}
	r.Close()
	wantMessages(t, r.PodHistory("shop", "web").Entries, "web", "pods shop/web", "deployments shop/front", "namespaces shop")
}

func TestFairShare_HoldsAgainstACronJobAndAWrongClock(t *testing.T) {
	now := time.Now()
	for _, newest := range []time.Time{now, now.AddDate(1, 0, 0)} {
		var entries []Entry
		for i := range 200 {
			entries = append(entries, exitOf("shop", fmt.Sprint("run-", i), fmt.Sprint("job/sync-", 30000000-i)))
		}
		entries = append(entries, exitOf("shop", "web", "deployment/web"))
		for i := range entries {
			entries[i].Time = now.Add(-time.Duration(i) * time.Minute)
		}
		entries[0].Time = newest
		if got := messages(fairShare(entries, 10000)); !slices.Contains(got, "web") {
			t.Errorf("with the newest entry at %s: got %q, want the Deployment's exit", newest, got)
		}
	}
}
