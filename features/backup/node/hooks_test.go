package node

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func newJobHooks(h *fakeHost) *jobHooks {
	return &jobHooks{runner: h.newManager().hooks, progress: &progressTracker{}}
}

func TestParseHook(t *testing.T) {
	const velero, tripod = "pre.hook.backup.velero.io/", "pre.hook.backup.tripod.dev/"
	for _, c := range []struct{ key, value, want string }{
		{"other", "", "&{main [sync] 30s false}"},
		{velero + "command", "\n[\"sh\", \"-c\"]\r\n", "[sh -c]"},
		{tripod + "command", "dump", "[dump]"},
		{tripod + "command", "", "<nil> <nil>"},
		{tripod + "timeout", "5m", "&{main [sync] 5m0s false}"},
		{velero + "container", "sidecar", "&{sidecar"},
		{velero + "on-error", "Continue", "true}"},
		{velero + "command", "[]", "JSON array"},
		{velero + "command", "['sh']", "JSON array"},
		{velero + "container", "other", "one of its containers"},
		{tripod + "on-error", "ignore", tripod + "on-error of pod shop/a must be Fail or Continue"},
		{velero + "timeout", "300", "a duration"},
		{velero + "timeout", "-1s", "a duration"},
		{velero + "timeout", "7h", "at most 6h"},
	} {
		pod := newFakeHost(t).addPod("a", "sync", "")
		pod.Annotations[c.key] = c.value
		wantText(t, fmt.Sprint(parseHook(pod, "pre")), c.want)
	}
}

func TestParseHook_VeleroAnnotationsWithoutAPhase(t *testing.T) {
	for pre, want := range map[string]string{"": "[older] 1m0s", "newer": "[newer] 30s"} {
		pod := newFakeHost(t).addPod("a", pre, "")
		pod.Annotations["hook.backup.velero.io/command"], pod.Annotations["hook.backup.velero.io/timeout"] = "older", "1m"
		wantText(t, fmt.Sprint(parseHook(pod, "pre")), want)
		wantText(t, fmt.Sprint(parseHook(pod, "post")), "<nil> <nil>")
	}
}

func TestJobHooks_EachBegunPodGetsItsPostHook(t *testing.T) {
	for name, c := range map[string]struct {
		pre, post                  string
		annotations                map[string]string
		stopped                    bool
		calls, err, warning, event string
	}{
		"success":          {pre: "lock", post: "unlock", calls: "a:lock b:lock c:unlock b:unlock a:unlock"},
		"failed pre hook":  {pre: "fail", post: "unlock", calls: "a:lock b:fail b:unlock a:unlock", err: "the pre hook of pod shop/b failed", event: "private output"},
		"failed post hook": {post: "fail", calls: "a:lock c:unlock b:fail a:unlock", err: "the post hook of pod shop/b failed", event: "exit code 3"},
		"invalid hook":     {post: "[", err: "JSON array", event: "JSON array"},
		"stopped pod":      {pre: "lock", stopped: true, calls: "a:lock c:unlock a:unlock", warning: "shop/b were skipped"},
		"stopped container": {pre: "lock", annotations: map[string]string{"pre.hook.backup.velero.io/container": "sidecar"},
			calls: "a:lock c:unlock a:unlock", warning: "shop/b were skipped"},
		"stopped container of the pre hook": {pre: "lock", post: "fail", annotations: map[string]string{"pre.hook.backup.velero.io/container": "sidecar"},
			calls: "a:lock c:unlock b:fail a:unlock", warning: "its container is not running (sidecar)", event: "exit code 3"},
		"continue": {pre: "fail", annotations: map[string]string{"pre.hook.backup.velero.io/on-error": "Continue"},
			calls: "a:lock b:fail c:unlock a:unlock", warning: "exit code 3", event: "private output"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newFakeHost(t)
			h.addPod("a", "lock", "unlock")
			maps.Copy(h.addPod("b", c.pre, c.post).Annotations, c.annotations)
			h.addPod("c", "", "unlock")
			h.running["b"] = !c.stopped
			hooks := newJobHooks(h)
			message := cmp.Or(hooks.runPre(t.Context(), h.pods), hooks.runPost(t.Context()), errors.New("")).Error()
			hooks.runner.retryPending(t.Context())
			h.wantCalls(t, c.calls)
			wantText(t, message, c.err)
			wantText(t, strings.Join(hooks.warnings, ""), c.warning)
			wantText(t, strings.Join(h.events, ""), c.event)
			if strings.Contains(message, "private") {
				t.Errorf("got %q, want an error without the hook's output", message)
			}
		})
	}
}

func TestPendingHooks_RunOnceAfterARestart(t *testing.T) {
	h := newFakeHost(t)
	for _, name := range []string{"a", "b", "c"} {
		h.addPod(name, "", "unlock")
	}
	killed := newJobHooks(h)
	must(t, killed.runPre(t.Context(), h.pods))
	killed.runner.retryPending(t.Context())
	h.wantCalls(t, "") // The job still holds the pods.

	h.running["b"] = false
	delete(h.running, "c")
	manager := h.newManager()
	restarted := manager.hooks
	restarted.retryPending(t.Context())
	h.wantCalls(t, "a:unlock")
	if got := manager.warnings(); len(got) != 1 || !strings.Contains(got[0].Message, "shop/b cannot start") {
		t.Errorf("got %v, want one warning about shop/b", got)
	}
	h.running["b"] = true
	restarted.retryPending(t.Context())
	h.wantCalls(t, "a:unlock b:unlock")
	if got := manager.warnings(); len(got) > 0 {
		t.Errorf("got %v, want no warning", got)
	}
	if left, err := os.ReadDir(restarted.dir); err != nil || len(left) > 0 {
		t.Errorf("got the files %v (%v), want none", left, err)
	}
}

func TestPendingHooks_Format1RunsBeforeTheNextPreHook(t *testing.T) {
	h := newFakeHost(t)
	h.addPod("a", "lock", "")
	hooks := newJobHooks(h)
	dir := h.config.StateDir + "/backup-hooks"
	must(t, os.Mkdir(dir, 0o700))
	must(t, os.WriteFile(dir+"/a.json", []byte(`{"format":1,"namespace":"shop","pod":"a","container":"main","command":["unlock"],"timeoutNanoseconds":1}`), 0o600))
	must(t, hooks.runPre(t.Context(), h.pods))
	h.wantCalls(t, "a:unlock a:lock")
}

func TestJobHooks_NoPreHookUnlessThePostHookIsSaved(t *testing.T) {
	h := newFakeHost(t)
	h.addPod("a", "lock", "unlock")
	hooks := newJobHooks(h)
	must(t, os.WriteFile(hooks.runner.dir, nil, 0o600))
	wantText(t, fmt.Sprint(hooks.runPre(t.Context(), h.pods)), "save the post hook")
	h.wantCalls(t, "")
}

func TestJobHooks_NamespaceHasOneTimeLimitForEachSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFakeHost(t)
		for _, name := range []string{"a", "b", "c"} {
			h.addPod(name, "slow", "").Annotations["pre.hook.backup.tripod.dev/timeout"] = "6h"
		}
		h.pods[2].Namespace = "other"
		runner := h.newManager().hooks
		for _, step := range []struct {
			set     string
			pod     int
			wantErr string
		}{
			{set: "1", pod: 0, wantErr: "<nil>"},
			{set: "1", pod: 1, wantErr: "those of its namespace have run for 6h"},
			{set: "1", pod: 2, wantErr: "<nil>"},
			{set: "2", pod: 1, wantErr: "<nil>"},
		} {
			hooks := &jobHooks{runner: runner, job: sitebackup.BackupJob{Set: step.set}, progress: &progressTracker{}}
			wantText(t, fmt.Sprint(hooks.runPre(t.Context(), h.pods[step.pod:step.pod+1])), step.wantErr)
			must(t, hooks.runPost(t.Context()))
		}
		h.wantCalls(t, "a:slow c:slow b:slow")
	})
}

func TestPendingHooks_EndWithTheirPod(t *testing.T) {
	h := newFakeHost(t)
	pod, manager := h.addPod("a", "lock", "unlock"), h.newManager()
	hooks := &jobHooks{runner: manager.hooks, progress: &progressTracker{}}
	must(t, hooks.runPre(t.Context(), h.pods))
	h.running["a"], pod.Status.Phase = false, v1.PodSucceeded
	must(t, hooks.runPost(t.Context()))
	manager.hooks.retryPending(t.Context())
	if got := manager.warnings(); len(got) > 0 {
		t.Errorf("got %v, want no warning about a pod that has completed", got)
	}
}
