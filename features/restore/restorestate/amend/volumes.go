package amend

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/tripod-cluster/tripod/features/restore/restorestate"
	"github.com/tripod-cluster/tripod/store"
)

// keepNewerClaims keeps workloads from starting on empty volumes.
func keepNewerClaims(ctx context.Context, restored, replaced *store.Store, encryptionConfig string, out io.Writer) (complete bool) {
	claims, err := restorestate.KeepNewerClaims(ctx, restored, replaced, encryptionConfig)
	printSection(out, "Some PVCs got their volumes after the snapshot",
		formatNameList("These are kept, with their volumes and namespaces. Delete those that you no longer need", claims.Kept),
		formatNameList("These cannot be used, because their volumes return to other PVCs", claims.Contested))
	printSection(out, "Warning: some PVCs keep their current volumes, which may be empty, instead of those in the snapshot",
		formatNameList("The snapshot's PersistentVolumes stay, with the policy Retain. To switch a PVC back, scale its workload to zero, and run\n"+
			"  `kubectl patch pv VOLUME -p '{\"spec\":{\"claimRef\":{\"uid\":null}}}'` and `kubectl -n NAMESPACE delete pvc PVC`.\n"+
			"  Then create the PVC again, or run `controld volume undelete PVC -n NAMESPACE --volume VOLUME`", claims.Exchanged))
	if err != nil {
		_, _ = fmt.Fprintf(out, "Warning: some PVCs could not be kept, and may be created again with empty volumes, such as %s\n", firstError(err))
	}
	return err == nil
}

// holdPods keeps pods from writing beside a newer pod, or to the data of a newer version.
func holdPods(ctx context.Context, restored, replaced *store.Store, encryptionConfig string, out io.Writer) (complete bool) {
	holds, err := restorestate.HoldPods(ctx, restored, replaced, encryptionConfig, time.Now())
	printSection(out, "Some pods wait for their volumes. `controld why pod NAME` says what for",
		formatNameList("These newer pods stop first", holds.Writers),
		formatNameList("These images do not run on volumes that a newer version has had. Apply that version again. If the older one\n"+
			"  can use the data, run the command", holds.Versions))
	printSection(out, "Some pods do not return to the snapshot",
		formatNameList("These have no controller, and keep writing to their volumes", holds.KeptPods),
		formatNameList("These have no controller, and are still being deleted. When they are gone, create them again", holds.LostPods))
	if err != nil {
		_, _ = fmt.Fprintf(out, "Warning: some pods could not be checked, and may write beside another pod or to newer data, such as %s\n", firstError(err))
	}
	return err == nil
}
