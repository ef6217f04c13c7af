package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tripod-cluster/tripod/api/peer"
)

// notRunningError explains why controld is not running, based on its configuration, its state directory and the last
// error that it logged.
func notRunningError(load func() (peer.Config, error), lastError func() string) error {
	const prefix = "controld is not running on this host: "
	cfg, err := load()
	if err != nil {
		return fmt.Errorf(prefix+"%w", err)
	}
	if _, err := os.Stat(filepath.Join(cfg.StateDir, "peer.json")); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf(prefix+"the host is not a peer of a cluster; `controld init` creates a cluster, `controld join TOKEN@HOST` joins one. "+
			"If it is a peer already, the disk that belongs in %s is not mounted: mount it, and run `systemctl start controld`", cfg.StateDir)
	}
	if message := lastError(); message != "" {
		return errors.New(prefix + message + "\nFix the cause; systemd restarts controld every second. See `journalctl -u controld` for details")
	}
	return errors.New(prefix + "run `systemctl enable --now controld`, and see `journalctl -u controld`")
}
