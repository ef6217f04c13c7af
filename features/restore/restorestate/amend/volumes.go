package amend

import (
	"context"
	"fmt"
	"io"

	"github.com/tripod-cluster/tripod/features/restore/restorestate"
	"github.com/tripod-cluster/tripod/store"
)

// keepNewerClaims keeps workloads from starting on empty volumes.
func keepNewerClaims(ctx context.Context, restored, replaced *store.Store, encryptionConfig string, out io.Writer) (complete bool) {
	claims, err := restorestate.KeepNewerClaims(ctx, restored, replaced, encryptionConfig)
	printSection(out, "Some PVCs got their volumes after the snapshot",
		formatNameList("These are kept, with their volumes and namespaces. Delete those that you no longer need", claims.Kept),
		formatNameList("These keep their current volumes instead of the ones that they had in the snapshot", claims.Exchanged),
		formatNameList("These cannot be used, because their volumes return to other PVCs", claims.Contested))
	if err != nil {
		_, _ = fmt.Fprintf(out, "Warning: some PVCs could not be kept, and may be created again with empty volumes, such as %s\n", firstError(err))
	}
	return err == nil
}
