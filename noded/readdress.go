package noded

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strconv"

	"github.com/tripod-cluster/tripod/internal/fencing/agentapi"
	"github.com/tripod-cluster/tripod/networks"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/noded/internal/feature"
	"github.com/tripod-cluster/tripod/noded/internal/readdress"
)

// startupNodeIPs returns the node IPs. A host that has booted in another network may have no route to any known peer. It
// then starts with its previous address, so that the control plane can reach noded and send it the new addresses.
func (d *daemon) startupNodeIPs() ([]netip.Addr, error) {
	ips, err := nodeIPs(d.cfg, d.networks.Active, d.node.Peers.Candidates())
	if err == nil {
		return ips, nil
	}
	for _, previous := range (bootstrap.Paths{Root: d.cfg.StateDir}).CertifiedAddresses() {
		if networks.FamilyOf(previous) == d.networks.Active.First() {
			d.node.Log.Warn("starting with this node's previous address; if the site has new addresses, run `controld readdress` on a peer", "ip", previous.String(), "err", err)
			return []netip.Addr{previous}, nil
		}
	}
	return nil, err
}

func (d *daemon) newAddressChangeHandler() *readdress.Handler {
	started, subnet := d.cfg, subnetOf(d.primaryIP)
	return &readdress.Handler{
		ConfigFile: configFile(started), Peers: d.node.Peers, Address: d.primaryIP, Restart: make(chan struct{}, 1),
		NeedsRestart: func(peers []string) (bool, error) {
			next, err := d.loadConfig()
			if err != nil {
				return false, err
			}
			if next.NodeIP == started.NodeIP && next.Address == started.Address &&
				slices.Equal(next.Proxy.NodePortAddresses, d.config().Proxy.NodePortAddresses) &&
				!replacementAddress(next, d.primaryIP, subnet, peers).IsValid() {
				return false, nil
			}
			_, _, err = d.checkConfigForNextStart()
			return true, err
		},
	}
}

// kubeletListener is the socket of the kubelet API.
type kubeletListener struct {
	net.Listener
	// fallback is set if the configured address is lost. The socket is then bound to all addresses, and must serve only
	// the address update.
	fallback bool
}

func (d *daemon) listenKubeletAPI() (l kubeletListener, err error) {
	if l.fallback = d.lostListenAddress(); !l.fallback {
		l.Listener, err = d.server.Listen()
		return l, err
	}
	d.node.Log.Warn("this host has lost the address in noded.yaml, so the kubelet API accepts only `controld readdress`", "ip", d.cfg.Address)
	l.Listener, err = net.Listen("tcp", ":"+strconv.Itoa(d.cfg.Port))
	return l, err
}

func (d *daemon) serveKubeletAPI(ctx context.Context, l kubeletListener) error {
	if !l.fallback {
		return d.server.Run(ctx, l.Listener)
	}
	server := readdress.NewFallbackServer(d.addressChange, d.certs.Serving.Certificate, d.certs.CAs.Roots)
	server.ErrorLog = slog.NewLogLogger(d.node.Log.Handler(), slog.LevelDebug)
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	return server.ServeTLS(l, "", "")
}

// watchListenAddress returns feature.ErrRestart when the configured address of the kubelet API has disappeared or returned.
func (d *daemon) watchListenAddress(ctx context.Context, l kubeletListener) error {
	return d.node.RestartOnChange(ctx, addressCheckInterval, "the listen address of the kubelet API", func() string {
		switch lost := d.lostListenAddress(); {
		case lost == l.fallback:
			return ""
		case lost:
			return "missing"
		}
		return "present"
	})
}

// lostListenAddress reports whether noded.yaml binds the kubelet API to a node IP that the host no longer has.
func (d *daemon) lostListenAddress() bool {
	cfg := d.config()
	address, err := netip.ParseAddr(cfg.Address)
	return err == nil && address.IsGlobalUnicast() && !isLocalAddress(address) &&
		slices.Contains(bootstrap.Paths{Root: cfg.StateDir}.CertifiedAddresses(), address)
}

// awaitAddressChange returns feature.ErrRestart when the control plane has sent addresses that need a restart.
func (d *daemon) awaitAddressChange(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-d.addressChange.Restart:
		d.node.Log.Info("the cluster's addresses have changed: restarting noded; pods keep running")
		d.rebindFencingAgent(ctx)
		return feature.ErrRestart
	}
}

// rebindFencingAgent restarts the fencing agent if it runs and its listen address in noded.yaml has changed.
func (d *daemon) rebindFencingAgent(ctx context.Context) {
	if next, err := d.loadConfig(); err != nil || next.Address == d.config().Address {
		return
	}
	if output, err := exec.CommandContext(ctx, "systemctl", "try-restart", "--no-block", agentapi.Unit).CombinedOutput(); err != nil {
		d.node.Log.Warn("cannot restart the fencing agent with its new address; run `systemctl restart noded-fencing`", "err", err, "output", string(output))
	}
}
