package enroll

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/features/security/kubeconfig"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// refreshAdminKubeconfig moves the admin kubeconfig of a ready peer to the cluster's current certificate series. After a
// join or a restore, the file was written before the peer could read that series from the store.
func refreshAdminKubeconfig(ctx context.Context, c peer.Config, id peer.Identity, out io.Writer) error {
	settings, err := security.Load(c.StateDir)
	if err != nil {
		return err
	}
	if settings.Hardened() {
		admin := peer.NewAdmin(peer.AdminSocket)
		err := wait(ctx, out, "the admin certificate series", func(ctx context.Context) (bool, string, error) {
			if err := hostapi.Do(ctx, admin, admincredential.SyncRoute, hostapi.None{}); err != nil {
				return false, err.Error(), nil
			}
			return true, "", nil
		})
		if err != nil {
			return err
		}
	}
	if _, err := kubeconfig.ForPeer(c, id).RefreshAdmin(peer.AdminKubeconfig, time.Now()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return WriteAdminKubeconfig(c, id)
}
