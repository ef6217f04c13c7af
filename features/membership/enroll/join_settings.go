package enroll

import (
	"fmt"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
)

// inheritSettings gives a joining peer the site's settings for its first start. The lines that its file has now are no
// edits, because the file may be an old copy from another peer.
func (o JoinOptions) inheritSettings(id peer.Identity, site *siteconfig.Record) (err error) {
	file := siteconfig.HostFileOf(o.Config)
	if o.ConfigPath != "" {
		if file, err = siteconfig.ReadHostFile(o.ConfigPath); err != nil {
			return err
		}
	}
	lines := file.Lines()
	if site != nil {
		if err := siteconfig.CheckFormat(site.Format); err != nil {
			return err
		}
		written := lines.Readable().Settings()
		for _, key := range site.Settings.Changed(written) {
			if _, isWritten := written[key]; isWritten {
				_, _ = fmt.Fprintf(o.Out, "note: the site's value of %s applies, and not the one in this host's controld.yaml: see `controld config`\n", key)
			}
		}
	}
	if err := siteconfig.WriteState(o.Config.StateDir, siteconfig.State{Record: site, Baseline: lines.Baseline()}); err != nil {
		return fmt.Errorf("save the site's settings: %w", err)
	}
	return nil
}
