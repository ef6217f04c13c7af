package daemon

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/component-base/version"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/kube"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/internal/host/journal"
	"github.com/tripod-cluster/tripod/internal/kubelog"
	"github.com/tripod-cluster/tripod/internal/sockets"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/clusterdns"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
	"github.com/tripod-cluster/tripod/nodeagent/standby"
)

// standbyFollowsAfter is longer than a restart of noded.
const standbyFollowsAfter = 5 * time.Second

// openStandbyLink also creates the cluster DNS server, unless the configuration names other servers.
func (d *daemon) openStandbyLink(cfg config.Config) (err error) {
	link := standby.LinkConfig{
		Dir: standby.RuntimeDir, Inherited: sockets.All(), SavedRules: netrules.SavedRulesFile,
		DNSStateFile: filepath.Join(cfg.StateDir, "dns.json"), Registerer: d.metrics, Credentials: d.standbyCredentials, Log: d.node.Log,
	}
	if at := cfg.DNSAddress(d.networks.Active); at.IsValid() {
		link.DNS = &standby.DNS{Addr: at, Domain: cfg.ClusterDomain, Ranges: d.networks.Active.All()}
	}
	if d.standby, err = standby.Open(link); err != nil {
		return err
	}
	d.dns = d.standby.Server
	return nil
}

func (d *daemon) closeStandbyLink() {
	if d.standby == nil {
		return
	}
	if err := d.standby.Close(); err != nil {
		d.node.Log.Error("cannot keep the nftables tables in place", "err", err)
	}
}

func (d *daemon) standbyCredentials() (standby.Credentials, error) {
	paths := bootstrap.Paths{Root: d.node.Config().StateDir}
	cas, err := os.ReadFile(paths.CA())
	if err != nil {
		return standby.Credentials{}, err
	}
	pair, err := os.ReadFile(paths.ClientCert())
	if err != nil {
		return standby.Credentials{}, err
	}
	return standby.Credentials{CAs: cas, Pair: pair, Peers: d.node.Peers.Candidates()}, nil
}

func (d *daemon) standbyFeature() feature.Feature {
	return feature.Feature{
		Tasks: []feature.Task{feature.Forever("standby", d.standby.Run)},
		Warnings: func() []health.Warning {
			err := d.standby.Problem()
			if err == nil || os.Getenv("NOTIFY_SOCKET") == "" { // Without systemd, nothing starts a standby.
				return nil
			}
			return []health.Warning{health.New(health.HostSettingRisky, d.node.Name, err.Error()).WithSubject(standby.Unit)}
		},
	}
}

// RunStandby is the main function of noded-standby.service.
func RunStandby(ctx context.Context) error {
	log := journal.New(nil)
	kubelog.Redirect(log.With("from", "client").Handler())
	return standby.Run(ctx, standby.Config{
		Dir: standby.RuntimeDir, Inherited: sockets.All(), FollowAfter: standbyFollowsAfter, Log: log,
		Follow: func(ctx context.Context, credentials standby.Credentials, server *clusterdns.Server) error {
			return followServices(ctx, credentials, server, log)
		},
	})
}

// followServices passes all Services to names until ctx ends.
func followServices(ctx context.Context, credentials standby.Credentials, names kube.Names, log *slog.Logger) error {
	pair, err := bootstrap.ParsePair(credentials.Pair)
	if err != nil {
		return err
	}
	node, err := bootstrap.NodeName(pair)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(credentials.CAs) {
		return errors.New("noded has sent no CA certificate")
	}
	set, err := peers.New(credentials.Peers...)
	if err != nil {
		return err
	}
	client := peers.NewClient(peers.ClientConfig{Set: set, Logger: log,
		Roots: func() *x509.CertPool { return roots }, Certificate: func() (*tls.Certificate, error) { return pair, nil }})
	defer client.CloseConnections()
	api, err := kubernetes.NewForConfig(client.Config("noded-standby/" + version.Get().GitVersion))
	if err != nil {
		return fmt.Errorf("create the API client: %w", err)
	}
	factory := newServiceInformers(api)
	defer factory.Shutdown()
	var checks sync.WaitGroup
	defer checks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	checks.Go(func() { client.Run(ctx, peerCheckPeriod) })
	factory.Start(ctx.Done())
	return kube.Watch(ctx, kube.Config{Services: factory.Core().V1().Services(), Slices: factory.Discovery().V1().EndpointSlices(),
		NodeName: node, Names: names, Proxy: noProxy{}, Logger: log}, noProxy{})
}

// noProxy keeps kube.Watch from writing Service rules and from opening health check ports.
type noProxy struct{}

func (noProxy) Set(*dataplane.Service)            {}
func (noProxy) Remove(dataplane.ID)               {}
func (noProxy) Ready()                            {}
func (noProxy) Healthy() error                    { return nil }
func (noProxy) NodePortAddresses() []netip.Prefix { return nil }
func (noProxy) OtherProxy() bool                  { return true }

// StopStandby is the stop command of noded-standby.service. During a restart it does nothing, because systemd then keeps
// the sockets.
func StopStandby(ctx context.Context) error {
	jobs, _ := exec.CommandContext(ctx, "systemctl", "list-jobs", "--full", "--no-legend", standby.Unit).Output() // A failure counts as a stop.
	if slices.Contains(strings.Fields(string(jobs)), "restart") {
		return nil
	}
	return standby.Stop(standby.RuntimeDir)
}

// ResetStandby stops the standby, which releases the protected tables. noded must have stopped.
func ResetStandby(ctx context.Context) error {
	if _, err := os.Stat(standby.RuntimeDir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if out, err := exec.CommandContext(ctx, "systemctl", "stop", standby.Unit).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}
