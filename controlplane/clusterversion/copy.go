package clusterversion

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

// FileName is the copy of the version in a peer's state directory. The configuration check and apt's downgrade check read
// it, because they must work while controld is stopped.
const FileName = "kubernetes-version"

// SaveCopy writes the copy, unless it is current.
func SaveCopy(stateDir string, minor kubeversion.Minor) error {
	path, text := filepath.Join(stateDir, FileName), minor.String()+"\n"
	if saved, err := os.ReadFile(path); err == nil && string(saved) == text {
		return nil
	}
	return atomicfile.Write(path, strings.NewReader(text), 0o600)
}

// LoadCopy returns the copied version if this program can serve it, and otherwise this program's version.
func LoadCopy(stateDir string) kubeversion.Minor {
	text, _ := os.ReadFile(filepath.Join(stateDir, FileName)) // The next start replaces a missing or damaged copy.
	if minor, err := kubeversion.Parse(strings.TrimSpace(string(text))); err == nil && kubeversion.CheckPeer(kubeversion.Built, minor) == nil {
		return minor
	}
	return kubeversion.Built
}
