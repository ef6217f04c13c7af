package amend

import (
	"context"
	"fmt"
	"io"

	fencingpeer "github.com/tripod-cluster/tripod/features/fencing/peer"
	"github.com/tripod-cluster/tripod/features/restore/restorestate"
	"github.com/tripod-cluster/tripod/store"
)

// keepFailovers keeps a restore from moving StatefulSet pods back to nodes that were fenced after the snapshot.
func keepFailovers(ctx context.Context, restored, replaced *store.Store, encryptionConfig string, out io.Writer) (complete bool) {
	if !fencingpeer.EnabledIn(restored) && !fencingpeer.EnabledIn(replaced) {
		return true
	}
	kept, err := restorestate.KeepMovedPods(ctx, restored, replaced, encryptionConfig)
	printSection(out, "Some StatefulSet pods have moved since the snapshot", formatNameList("They stay on their current nodes", kept))
	if err != nil {
		_, _ = fmt.Fprintf(out, "Warning: some pods could not be checked and may move back to their old nodes, such as %s\n", firstError(err))
	}
	return err == nil
}

// keepNodesDown keeps a restore from moving workloads back to nodes that are fenced or switched off.
func keepNodesDown(ctx context.Context, restored, replaced *store.Store, encryptionConfig string, out io.Writer) (complete bool) {
	down, err := restorestate.KeepNodesDown(ctx, restored, replaced, encryptionConfig)
	if len(down.Fenced)+len(down.SwitchedOff) > 0 {
		_, _ = fmt.Fprint(out, "Some nodes were down before the restore, and stay NotReady until they report again:\n",
			formatNameList("These were fenced. Bring each host back, or power it off and run\n  `kubectl taint node NAME node.kubernetes.io/out-of-service=:NoExecute`", down.Fenced),
			formatNameList("These were switched off. Start each host with `controld node power on NAME`", down.SwitchedOff),
			formatNameList("These pods had already left them, and will be recreated on other nodes", down.OmittedPods))
	}
	if err != nil {
		_, _ = fmt.Fprintf(out, "Warning: pods may return to nodes that are down, because some objects could not be checked, such as %s\n", firstError(err))
	}
	return err == nil
}
