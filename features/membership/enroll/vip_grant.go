package enroll

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/tripod-cluster/tripod/api/peer"
)

// SyncVIPGrant gives controld.service the capabilities for a virtual IP if this peer has one, and takes them away
// otherwise. It takes effect at the next start of the service. A peer gets or loses its virtual IP when it follows a restore.
func SyncVIPGrant(ctx context.Context, c peer.Config) error {
	id, err := peer.ReadIdentity(c.StateDir)
	if errors.Is(err, peer.NoIdentity) {
		return nil
	}
	if err != nil {
		return err
	}
	_, err = os.Stat(vipDropIn)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	granted, needed := err == nil, id.Cluster.VIP != ""
	if granted == needed {
		return nil
	}
	svc, err := openService(ctx)
	if err != nil {
		return err
	}
	defer svc.close()
	if err := grantVIP(needed); err != nil {
		return err
	}
	if err := svc.conn.ReloadContext(ctx); err != nil {
		// The change is undone, so that the next attempt reloads again.
		return errors.Join(fmt.Errorf("systemctl daemon-reload: %w", err), grantVIP(granted))
	}
	return nil
}
