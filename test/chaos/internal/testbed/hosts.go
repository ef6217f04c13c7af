package testbed

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
)

// StateDir is controld's state directory. On a testbed it is a file system of its own, which an action may fill.
const StateDir = "/var/lib/controld"

// boundStateScript moves StateDir to a sparse image. The supply wants 2 GiB to stay free, and snapshots 1 GiB.
const boundStateScript = `dir=` + StateDir + `
! mountpoint -q $dir || exit 0
active=$(systemctl is-active controld || true)
systemctl stop controld
truncate -s 4G /var/lib/controld.img
mkfs.ext4 -q -m 0 -E lazy_itable_init=1,lazy_journal_init=1 /var/lib/controld.img
echo "/var/lib/controld.img $dir ext4 loop,noinit_itable 0 0" >>/etc/fstab
mkdir -p $dir; mv $dir $dir.old; mkdir $dir
systemctl daemon-reload
mount $dir
cp -a $dir.old/. $dir; rm -r $dir.old
[ "$active" != active ] || systemctl start controld`

const installScript = `[ ! -e /usr/bin/noded ] || exit 0
/srv/repo/setup
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq -o Dpkg::Options::=--force-unsafe-io %s
cp /srv/images/*.tar /var/lib/noded/images/`

// Extend turns the three hosts of test/fleet/up.sh into the topology, and prepares them for the actions.
func (b *Testbed) Extend(ctx context.Context) error {
	if err := b.Up(ctx, b.Hosts()); err != nil {
		return err
	}
	for host := 4; host <= b.Hosts(); host++ {
		if err := b.addHost(ctx, host); err != nil {
			return err
		}
	}
	for peer := 1; peer <= b.Peers; peer++ {
		if err := b.Shell(ctx, peer, boundStateScript); err != nil {
			return err
		}
		if err := b.AwaitPeers(ctx); err != nil {
			return err
		}
	}
	return b.addSecondNetwork(ctx)
}

func (b *Testbed) addHost(ctx context.Context, host int) error {
	packages, files := "noded", []string{"/etc/noded/noded.yaml"}
	if host <= b.Peers {
		packages, files = "controld noded kubectl", append(files, "/etc/controld/controld.yaml")
	}
	if err := b.Shell(ctx, host, fmt.Sprintf(installScript, packages)); err != nil {
		return err
	}
	for _, file := range files {
		content, err := b.In(ctx, 1, "cat", file)
		if err != nil {
			return err
		}
		if err := b.Shell(ctx, host, "cat >"+file+" <<'END'\n"+content+"END"); err != nil {
			return err
		}
	}
	if host <= b.Peers {
		if err := b.Join(ctx, host, "controld"); err != nil {
			return err
		}
	}
	return b.Join(ctx, host, "noded")
}

// Join joins a host's controld or noded to the cluster, unless it has joined. Each attempt asks the next peer for a token.
func (b *Testbed) Join(ctx context.Context, host int, daemon string) error {
	role := map[string]string{"controld": "peer", "noded": "node"}[daemon]
	if b.Shell(ctx, host, "systemctl is-enabled -q "+daemon) == nil {
		return nil
	}
	peer := 0
	return Retry(ctx, func(ctx context.Context) error {
		if peer = peer%b.Peers + 1; peer == host && role == "peer" {
			peer = peer%b.Peers + 1
		}
		token, err := b.Sh(ctx, peer, "timeout 30 controld token -o token --role "+role)
		if err != nil {
			return err
		}
		token = strings.TrimSpace(token)
		if err := b.Shell(ctx, host, daemon+" join "+token); err != nil {
			return fmt.Errorf("join: %s", strings.ReplaceAll(err.Error(), token, "TOKEN"))
		}
		return nil
	})
}

// AwaitPeers waits until every peer serves and sees all peers as reachable voters.
func (b *Testbed) AwaitPeers(ctx context.Context) error {
	return Retry(ctx, func(ctx context.Context) error {
		for peer := 1; peer <= b.Peers; peer++ {
			out, err := b.Sh(ctx, peer, "timeout 20 controld status -o json || [ $? = 2 ]")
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
			if voters != b.Peers {
				return fmt.Errorf("host %d sees %d reachable voters, want %d", peer, voters, b.Peers)
			}
		}
		return nil
	})
}

// Healthy returns an error unless `controld status` exits 0 on every peer, and `noded status` on every host.
func (b *Testbed) Healthy(ctx context.Context) error {
	for _, host := range b.AllHosts() {
		for _, daemon := range []string{"controld", "noded"} {
			if daemon == "controld" && host > b.Peers {
				continue
			}
			code, output, err := b.ExitCode(ctx, host, "timeout 30 "+daemon+" status")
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
