package daemon

import (
	"context"
	"errors"

	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/features/security/node/hardening"
	siteconfignode "github.com/tripod-cluster/tripod/features/siteconfig/node"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/node"
)

// checkSiteSettings returns what this host cannot do of a configuration with the site's values.
func checkSiteSettings(c config.Config, imageDirs []string) error {
	return errors.Join(validateConfig(c, imageDirs), modes.Usable(c.Proxy.Mode))
}

// siteSettingsFeature follows the site's settings for nodes. A value for all nodes must not harm the pods of all nodes,
// so a running node also refuses one that leaves its pods too little.
func (d *daemon) siteSettingsFeature(reload func(context.Context) error) feature.Feature {
	return d.site.Feature(siteconfignode.Daemon{
		Node: d.node, Reload: reload, Object: d.agent.Node, CanCheck: d.agent.KnowsUsage, FailingServices: d.failingServices,
		Serving: func() error { return errors.Join(d.agent.Healthy(), d.dataplane.Healthy()) },
		Check: func(c config.Config) error {
			return errors.Join(checkSiteSettings(c, d.agent.ImageDirs()), d.checkHeadroom(c))
		},
	})
}

func (d *daemon) checkHeadroom(c config.Config) error {
	reserved, _ := c.ReservedList() // c is valid.
	hard, _ := c.Thresholds()
	eviction, _ := c.Eviction()
	limits := node.Limits{MaxPods: c.MaxPods, Reserved: withCephMemory(reserved), Hard: hard, Soft: eviction.Soft}
	return d.agent.CheckHeadroom(limits, int64(max(hardening.WithProfile(c, d.security).PodPidsLimit, 0)))
}

func (d *daemon) failingServices() map[string]error {
	failing := map[string]error{}
	for _, s := range d.dataplane.Status() {
		if s.Err != nil {
			failing[s.ID.String()] = s.Err
		}
	}
	return failing
}
