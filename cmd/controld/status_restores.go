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
