package main

import (
	"fmt"
	"io"

	"github.com/tripod-cluster/tripod/controlplane/peer"
)

// printRestores prints the effects of restores: test restore mode, split brains, and data that was set aside.
func printRestores(out io.Writer, st peer.Status) {
	if st.Alone {
		fmt.Fprintln(out, "a drill: in this test restore the scheduler and controllers do not run, and hosts cannot join; remove it with `controld reset --yes`")
	}
	for _, r := range st.Rivals {
		fmt.Fprintf(out, "another cluster of this one's origin: %s, seen at %s (%s); this one is %s\n", r.ClusterID, r.Peer, r.Address, st.ClusterID)
	}
	for _, a := range st.PutAside {
		fmt.Fprintf(out, "replaced state, until you delete it: %s, %d MiB, since %s\n", a.Path, (a.Bytes+1<<20-1)>>20, a.Since.Local().Format("2006-01-02 15:04"))
	}
}

// splitBrainWarnings returns one warning for each other side of a split brain, with the commands that resolve it.
func splitBrainWarnings(st peer.Status) (out []error) {
	for _, r := range st.Rivals {
		if !r.Serves && !r.Takes && st.StepsBack {
			out = append(out, fmt.Errorf("split brain: this cluster, %s, stopped serving in favor of %s, which was last seen at %s (%s) and is unreachable now. If that cluster is permanently gone, run `controld follow --cluster %s --yes` on each peer of this one", st.ClusterID, r.ClusterID, r.Peer, r.Address, st.ClusterID))
			continue
		}
		state := "has data that this cluster lacks"
		switch {
		case r.Replaces:
			state = "was created to replace this cluster, which did not agree to it"
		case r.Serves:
			state = "is still serving"
		}
		advice := "run `controld follow` on each peer of this one"
		if !r.Takes {
			advice = "run `controld join --reset`, with a token from that cluster, on each peer of this one"
		}
		out = append(out, fmt.Errorf("split brain: cluster %s on %s (%s) %s. Choose one cluster: to keep that one, %s; to keep this one, run `controld follow` on each peer of that one", r.ClusterID, r.Peer, r.Address, state, advice))
	}
	return out
}
