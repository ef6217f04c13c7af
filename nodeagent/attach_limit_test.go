package nodeagent

import (
	"context"
	"errors"
	"fmt"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// attachLimitPart is a part that has reached the node's volume attachment limit.
type attachLimitPart struct{ parts.List }

func (attachLimitPart) Prepare(context.Context, *v1.Pod) error {
	return fmt.Errorf("volume %q: %w", "v", &kind.NodeUnfitError{Reason: "VolumeAttachmentLimitExceeded", Err: errors.New("no more volumes")})
}

// A pod that exceeds the volume attachment limit fails, because it would otherwise wait forever.
func TestPrepare_AttachLimitFailsPod(t *testing.T) {
	h, p := newHost(t), podOf("p", "-/-/-/-")
	n := agentOn(t, h, t.TempDir())
	n.parts = parts.List{attachLimitPart{}}
	n.rewire()
	n.watch.onPodAddedOrChanged(p)
	n.runUntilEvent(p, `Warning VolumeAttachmentLimitExceeded volume "v": no more volumes`)
	if s := n.workers.get(p.UID).stop; s == nil || s.Reason != "VolumeAttachmentLimitExceeded" || s.Message != `Pod was rejected: volume "v": no more volumes` {
		t.Errorf("got stop %+v, want a rejection with VolumeAttachmentLimitExceeded", s)
	}
}
