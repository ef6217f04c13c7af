package enroll

import (
	"cmp"
	"fmt"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

// initialMinor returns the value of peer.Identity.InitialKubernetesMinor.
func (o InitOptions) initialMinor() (int, error) {
	switch minor, err := kubeversion.Parse(cmp.Or(o.EmulatedVersion, kubeversion.Built.String())); {
	case err != nil || kubeversion.CheckPeer(kubeversion.Built, minor) != nil:
		return 0, fmt.Errorf("--emulated-version must be %s or %s, not %q", kubeversion.Built-1, kubeversion.Built, o.EmulatedVersion)
	case minor == kubeversion.Unrecorded:
		return 0, nil
	default:
		return int(minor), nil
	}
}

// checkRepeatedVersion returns an error if the cluster was created with another version than the requested one.
func (o InitOptions) checkRepeatedVersion(id peer.Identity) error {
	minor, err := o.initialMinor()
	if err != nil {
		return err
	}
	if o.EmulatedVersion != "" && minor != id.InitialKubernetesMinor {
		return fmt.Errorf("the cluster exists already, but was not created with Kubernetes %s: omit --emulated-version", o.EmulatedVersion)
	}
	return nil
}
