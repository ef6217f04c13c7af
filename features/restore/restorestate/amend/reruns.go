package amend

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/features/restore/restorestate"
	"github.com/tripod-cluster/tripod/store"
)

// maxListedNames keeps the rest of a restore's output on the screen.
const maxListedNames = 20

// ungatePatch removes only the gate of PreventReruns, because the pod may also wait for its volume.
const ungatePatch = `{"spec":{"schedulingGates":[{"name":"` + restorestate.SuspendedLabel + `","$patch":"delete"}]}}`

// preventReruns keeps Jobs, CronJobs and unscheduled pods from repeating their work, and names those that need a decision.
func preventReruns(ctx context.Context, restored, replaced *store.Store, encryptionConfig string, out io.Writer) (complete bool) {
	held, err := restorestate.PreventReruns(ctx, restored, replaced, encryptionConfig, time.Now())
	printSection(out, "Some work is held back, because it may have been done after the snapshot",
		formatNameList("These Jobs are suspended. Delete each, or run\n  `kubectl -n NAMESPACE patch job NAME -p '{\"spec\":{\"suspend\":false}}'`", held.SuspendedJobs),
		formatNameList("These pods are not scheduled. Delete each, or run\n  `kubectl -n NAMESPACE patch pod NAME -p '"+ungatePatch+"'`", held.GatedPods),
		formatNameList("These runs of CronJobs are not restored", held.OmittedJobs))
	if err != nil {
		_, _ = fmt.Fprintf(out, "Warning: some Jobs or pods could not be checked and may run again, such as %s\n", firstError(err))
	}
	return err == nil
}

// keepFinishedPods keeps pods that were unfinished in the snapshot, and have finished since, from running again.
func keepFinishedPods(ctx context.Context, restored, replaced *store.Store, encryptionConfig string, out io.Writer) (complete bool) {
	kept, err := restorestate.KeepFinishedPods(ctx, restored, replaced, encryptionConfig)
	if len(kept) > 0 {
		_, _ = fmt.Fprint(out, "Some pods do not run again:\n", formatNameList("Unfinished in the snapshot and finished since", kept))
	}
	if err != nil {
		_, _ = fmt.Fprintf(out, "Warning: some pods could not be checked and may run again, such as %s\n", firstError(err))
	}
	return err == nil
}

// formatNameList formats an indented list with a title, or nothing if there are no names.
func formatNameList(title string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	list := fmt.Sprintf("  %s:\n    %s\n", title, strings.Join(names[:min(len(names), maxListedNames)], "\n    "))
	if more := len(names) - maxListedNames; more > 0 {
		list += fmt.Sprintf("    and %d more\n", more)
	}
	return list
}

// firstError returns the first of joined errors, of which there can be one for every pod.
func firstError(err error) string {
	first, _, _ := strings.Cut(err.Error(), "\n")
	return first
}
