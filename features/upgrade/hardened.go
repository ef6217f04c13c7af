package upgrade

import (
	"fmt"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/records"
)

// versionsToInstall returns the versions of controld and noded that a plan is going to install.
func (p Plan) versionsToInstall() (versions []string) {
	if p.Then == "back" {
		p = p.rollbackPlan()
	}
	switch {
	case !p.Runs() || p.System:
		return nil
	case !p.Back:
		return []string{p.To}
	}
	for _, h := range p.Hosts {
		if v := h.Before[h.Role.daemonName()]; v != "" {
			versions = append(versions, v)
		}
	}
	return versions
}

// refuseUnhardenedRelease returns an error if the plan would install a release that predates hardening in a cluster
// that is hardened or uses the site's PKI. The returned version of the settings must guard the write of the plan.
func (k *Coordinator) refuseUnhardenedRelease(p Plan) (records.Version, error) {
	var stored security.Record
	settings, err := k.Records.Get(security.Key, &stored)
	if err != nil || settings.Revision == 0 && !k.usesSitePKI() {
		return settings, err
	}
	catalog, err := k.Supply.Catalog()
	if err != nil {
		return settings, err
	}
	for _, version := range p.versionsToInstall() {
		switch {
		case securityFormat.readableBy(catalog, version, stored.Format):
		case settings.Revision == 0:
			return settings, fmt.Errorf("this cluster uses a site CA, a pending CSR or extra API names, which version %s does not support: first remove them with `controld certificates rotate --self-signed`, `controld certificates csr --cancel` or `controld certificates names remove`", version)
		default:
			return settings, fmt.Errorf("this cluster is hardened, and version %s can neither read its Secrets nor apply its security settings: to return to that version, restore a snapshot from before `controld harden`, then install the earlier packages", version)
		}
	}
	return settings, nil
}

func (k *Coordinator) usesSitePKI() bool {
	if k.PKI == "" {
		return false
	}
	generations, err := k.PKI.Generations()
	return err == nil && len(generations) > 0 && generations[0].UsesSitePKI()
}
