package enroll

import (
	"errors"
	"fmt"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/hostidentity"
	readdresspeer "github.com/tripod-cluster/tripod/features/readdress/peer"
)

// checkKeptFiles fails if a file that a restore or recovery keeps would prevent controld from starting afterwards.
func checkKeptFiles(stateDir string, id peer.Identity, machineID string) error {
	identityErr := health.Report{hostidentity.Check(stateDir, id, machineID)}.Err()
	_, historyErr := readdresspeer.Open(stateDir, id)
	if err := errors.Join(identityErr, historyErr); err != nil {
		return fmt.Errorf("nothing was changed, because controld would not start afterwards: %w", err)
	}
	return nil
}
