package enroll

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
)

// FollowOptions are the arguments of `controld follow`.
type FollowOptions struct {
	Config    peer.Config
	ClusterID string // may be empty if there is only one other cluster
	Yes       bool
	DryRun    bool // only prints the plan, and succeeds
	Out       io.Writer
}

// Follow resolves a split brain: the peer on this host sets its data aside and joins the other cluster. It returns once
// the peer is ready there.
func Follow(ctx context.Context, o FollowOptions) error {
	admin := peer.NewAdmin(peer.AdminSocket)
	st, err := admin.Status(ctx)
	if err != nil {
		return err
	}
	if isOwnCluster(st, o.ClusterID) {
		fmt.Fprintf(o.Out, "%s will stay in its cluster, %s, and serve again. The other cluster must not be started again.\n", st.Name, st.ClusterID)
		if o.DryRun || !o.Yes {
			return unconfirmedResult(o.DryRun)
		}
		return admin.Follow(ctx, st.ClusterID)
	}
	to, err := chooseCluster(st, o.ClusterID)
	if err != nil {
		return err
	}
	fmt.Fprintf(o.Out, "%s will leave cluster %s, at revision %d, and join cluster %s, found at %s (%s).\nChanges made only in the current cluster are not carried over. This host's data is set aside and kept.\n", st.Name, st.ClusterID, st.Revision, to.ClusterID, to.Peer, to.Address)
	if o.DryRun || !o.Yes {
		return unconfirmedResult(o.DryRun)
	}
	svc, err := openService(ctx)
	if err != nil {
		return err
	}
	defer svc.close()
	if err := admin.Follow(ctx, to.ClusterID); err != nil {
		return err
	}
	err = wait(ctx, o.Out, "this peer to join cluster "+to.ClusterID, func(ctx context.Context) (bool, string, error) {
		cctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		st, err := admin.Status(cctx)
		switch {
		case err != nil && svc.hasStopped(ctx):
			return false, "", fmt.Errorf("controld stopped:\n%s\nfix the cause, then start it", journal())
		case err != nil:
			return false, err.Error(), nil
		}
		return st.Ready && st.ClusterID == to.ClusterID, st.Waiting, nil
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(o.Out, "This host is now a peer of cluster %s. `controld status` shows where its previous data is kept.\n", to.ClusterID)
	return nil
}

// isOwnCluster reports whether id is the ID of the peer's current cluster.
func isOwnCluster(st peer.Status, id string) bool {
	return st.ClusterID != "" && strings.EqualFold(strings.TrimSpace(id), st.ClusterID)
}

// chooseCluster selects the cluster to join.
func chooseCluster(st peer.Status, id string) (peer.ConflictingCluster, error) {
	var found []peer.ConflictingCluster
	known := map[string]bool{}
	for _, r := range st.Rivals {
		known[r.ClusterID] = true
		if (id == "" || strings.EqualFold(strings.TrimSpace(id), r.ClusterID)) && r.Takes {
			found = append(found, r)
		}
	}
	switch {
	case len(known) == 0:
		return peer.ConflictingCluster{}, errors.New("no other running copy of this cluster was detected in the last few seconds: there is nothing to follow")
	case len(found) == 0 && id != "" && !known[strings.ToLower(strings.TrimSpace(id))]:
		return peer.ConflictingCluster{}, fmt.Errorf("cluster %s was not detected: `controld status` lists the detected clusters", id)
	case len(found) == 0:
		return peer.ConflictingCluster{}, errors.New("the other cluster does not know this peer: make a token there (`controld token --role peer`), and run `controld join --reset TOKEN@HOST` here")
	}
	for _, r := range found {
		if r.ClusterID != found[0].ClusterID {
			return peer.ConflictingCluster{}, errors.New("more than one other cluster is running: choose one with --cluster; `controld status` lists them")
		}
	}
	return found[0], nil
}
