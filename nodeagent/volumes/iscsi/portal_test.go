package iscsi

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestAttach_AnotherTargetWithTheSameIQN(t *testing.T) {
	k, calls := newFakeTarget(t)
	mustAttachVolume(t, k, "a", volumeSourceWithPortal("192.0.2.9"))
	calls()
	for _, portal := range []string{"192.0.2.10", "192.0.2.9:3261"} {
		v := newTestVolume(k, "b", volumeSourceWithPortal(portal))
		if device, err := k.attach(t.Context(), v, iscsiVolumeSource(v)); err == nil || !strings.Contains(err.Error(), "same IQN at 192.0.2.9:3260") {
			t.Errorf("portal %s: got device %q, %v, want a refusal that names the other portal", portal, device, err)
		}
	}
	if got := calls(); got != "" {
		t.Errorf("got calls %q, want none", got)
	}
	mustReleasePodVolumes(t, k, "a") // the refused pod does not keep the session
	mustAttachVolume(t, k, "b", volumeSourceWithPortal("192.0.2.10"))
}

func TestAttach_EitherRecordDirectory(t *testing.T) {
	for _, name := range []string{"current", "old"} {
		t.Run(name, func(t *testing.T) {
			k, _ := newFakeTarget(t)
			used, unused := k.initiator.nodeDBDir, k.initiator.legacyNodeDBDir
			if name == "old" {
				k.initiator.nodeDBDir, k.initiator.legacyNodeDBDir = unused, used
			}
			// A record that an earlier version of open-iscsi left, and that iscsiadm does not read.
			stale := filepath.Join(unused, iqn, "192.0.2.9,3260")
			requireNoError(t, errors.Join(os.MkdirAll(filepath.Dir(stale), 0o700), os.WriteFile(stale, []byte(sampleRecord), 0o600), os.Chtimes(stale, time.Time{}, time.Unix(1, 0))))
			mustAttachVolume(t, k, "a", volumeSourceWithPortal("192.0.2.9"))
			if got, err := os.ReadFile(filepath.Join(used, iqn, "192.0.2.9,3260")); !strings.Contains(string(got), password) {
				t.Errorf("got record %q, %v, want one with the password", got, err)
			}
			mustReleasePodVolumes(t, k, "a")
			if got, err := os.ReadFile(stale); string(got) != sampleRecord || len(remainingFakeSessionsAndRecords(k)) > 0 {
				t.Errorf("got stale record %q, %v and leftovers %q, want the record unchanged and no leftovers", got, err, remainingFakeSessionsAndRecords(k))
			}
		})
	}
}
