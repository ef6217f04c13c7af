package inspect

import (
	"cmp"
	"fmt"
	"io"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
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

// PrintPeers prints the table of peers.
func PrintPeers(w io.Writer, peers []peer.PeerStatus) error {
	t := cli.NewTable(w, "PEER", "ADDRESS", "ROLE", "STATE", "LAG", "VERSION")
	for _, p := range peers {
		role, ps := "learner", "up"
		if p.Voter {
			role = "voter"
		}
		if p.Leader {
			role = "leader"
		}
		if !p.Reachable {
			ps = "unreachable"
		}
		if p.Expected && !p.Reachable {
			role, ps = "expected", "not back"
		}
		if p.Busy {
			ps = "slow"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%d\t%s\n", cmp.Or(p.Name, p.ID), p.Address, role, ps, p.Lag, p.Version)
	}
	return t.Flush()
}

// printSnapshots prints the newest snapshot and the last verification for each backup location.
func printSnapshots(out io.Writer, places []snapshotapi.PlaceStatus) {
	if len(places) > 0 {
		fmt.Fprintln(out)
	}
	const date = "2006-01-02 15:04 MST" // with the zone, because one hour repeats when daylight saving time ends
	for _, p := range places {
		newest := "none"
		if !p.Newest.IsZero() {
			newest = p.Newest.Local().Format(date)
		}
		if c := p.Check; c != nil && c.Error == "" {
			newest += fmt.Sprintf("; last verified %s: %d keys", c.At.Local().Format(date), c.Keys)
		}
		if p.Others > 0 {
			newest += "; " + cli.Plural(p.Others, "snapshot") + " from before a restore or from another cluster"
		}
		fmt.Fprintf(out, "newest snapshot (%s): %s\n", p.Place, newest)
	}
}

// PrintSecurityStatus prints the security lines of `controld status`. They do not affect its exit code.
func PrintSecurityStatus(w io.Writer, s *peer.SecurityStatus) {
	if s == nil {
		return
	}
	fmt.Fprintf(w, "security: %s\n", s.Settings)
	for _, note := range s.PodSecurityNotes() {
		fmt.Fprintf(w, "note: %s\n", note)
	}
	if len(s.Pending) > 0 {
		fmt.Fprintf(w, "note: the security settings are not yet applied on %s\n", peer.SummarizeHosts(s.Pending))
	}
	if len(s.OfflineNodes) > 0 {
		fmt.Fprintf(w, "note: these nodes are not ready, and apply the security settings when they return: %s\n", peer.SummarizeHosts(s.OfflineNodes))
	}
}
