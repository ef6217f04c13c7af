package driver

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
)

// StateDir is controld's state directory. In a chaos run it is a file system of its own, which an action may fill.
const StateDir = "/var/lib/controld"

// installScript takes the name of a daemon, the path of its configuration file, and the content of that file.
const installScript = `[ ! -e /usr/bin/%[1]s ] || exit 0
/srv/repo/setup
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq -o Dpkg::Options::=--force-unsafe-io %[1]s
cat >%[2]s <<'END'
%[3]sEND`

// Install installs controld or noded on a host that lacks it, with the configuration of host 1.
func (d *Driver) Install(ctx context.Context, host int, daemon string) error {
	file := fmt.Sprintf("/etc/%[1]s/%[1]s.yaml", daemon)
	content, err := d.Sh(ctx, 1, "cat "+file)
	if err != nil {
		return err
	}
	return d.Shell(ctx, host, fmt.Sprintf(installScript, daemon, file, content))
}

// Join joins a host's controld or noded to the cluster, unless it has joined. Each attempt goes through the next of the
// given peers.
func (d *Driver) Join(ctx context.Context, host int, daemon string, peers ...int) error {
	role := map[string]string{"controld": "peer", "noded": "node"}[daemon]
	if d.Shell(ctx, host, "systemctl is-enabled -q "+daemon) == nil {
		return nil
	}
	attempts := 0
	return RetryCommand(ctx, func(ctx context.Context) error {
		peer := peers[attempts%len(peers)]
		attempts++
		token, err := d.Sh(ctx, peer, "timeout 30 controld token -o token --role "+role)
		if err != nil {
			return err
		}
		token = strings.TrimSpace(token)
		if err := d.Shell(ctx, host, daemon+" join "+token); err != nil {
			return fmt.Errorf("join: %s", strings.ReplaceAll(err.Error(), token, "TOKEN"))
		}
		return nil
	})
}

// AwaitPeers waits until every peer serves and sees all peers as reachable voters.
func (d *Driver) AwaitPeers(ctx context.Context) error {
	return Retry(ctx, func(ctx context.Context) error {
		for peer := 1; peer <= d.Peers; peer++ {
			out, err := d.Sh(ctx, peer, "timeout 20 controld status -o json || [ $? = 2 ]")
			if err != nil {
				return err
			}
			var status struct {
				Peers []struct{ Voter, Reachable bool }
			}
			if err := json.Unmarshal([]byte(out), &status); err != nil {
				return fmt.Errorf("controld status on host %d: %w", peer, err)
			}
			voters := 0
			for _, p := range status.Peers {
				if p.Voter && p.Reachable {
					voters++
				}
			}
			if voters != d.Peers {
				return fmt.Errorf("host %d sees %d reachable voters, want %d", peer, voters, d.Peers)
			}
		}
		return nil
	})
}

// Daemons returns the product's daemons that run on a host.
func (d *Driver) Daemons(host int) []string {
	if host > d.Peers {
		return []string{"noded"}
	}
	return []string{"controld", "noded"}
}

// CheckDaemonsHealthy returns an error unless `controld status` exits 0 on every peer, and `noded status` on every host.
func (d *Driver) CheckDaemonsHealthy(ctx context.Context) error {
	for _, host := range d.AllHosts() {
		for _, daemon := range d.Daemons(host) {
			code, output, err := d.ExitCode(ctx, host, "timeout 30 "+daemon+" status")
			if err != nil {
				return err
			}
			if code != 0 {
				return fmt.Errorf("%s status exits %d on host %d:\n%s", daemon, code, host, output)
			}
		}
	}
	return nil
}
