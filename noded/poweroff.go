package noded

import "github.com/tripod-cluster/tripod/internal/diagnostics/health"

func (d *daemon) poweroffWarnings() []health.Warning {
	if d.sitePoweroff == nil {
		return nil
	}
	status := d.sitePoweroff.Status()
	if !status.Active() {
		return nil
	}
	return []health.Warning{health.Newf(health.SitePoweringOff, d.node.Name, "the site is powering off, and is in the %s phase", status.Phase)}
}
