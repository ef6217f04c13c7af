//go:build system

package services

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/pprof"
	"syscall"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/conntrack"
	"github.com/tripod-cluster/tripod/dataplane/kube"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

// proxyArg, followed by a mode and the API URL, makes the test binary run Tripod's proxy.
const proxyArg = "proxy"

func TestMain(m *testing.M) {
	if len(os.Args) != 4 || os.Args[1] != proxyArg {
		nettest.Main(m)
	}
	if err := runTripodProxy(os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runTripodProxy(mode, url string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if dir := os.Getenv("TRIPOD_BENCH_PROFILES"); dir != "" {
		f, err := os.Create(filepath.Join(dir, fmt.Sprintf("services-%s-%d.pprof", mode, os.Getpid())))
		if err == nil {
			err = pprof.StartCPUProfile(f)
		}
		if err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	o := modes.Options{Mode: mode, LocalhostNodePorts: true, ClusterCIDRs: []netip.Prefix{ipv4.podCIDR, ipv6.podCIDR}}
	backend, err := modes.Open(o)
	if err != nil {
		return err
	}
	stale, err := modes.Others(o)
	if err != nil {
		return err
	}
	flows, err := conntrack.New()
	if err != nil {
		return err
	}
	plane, err := dataplane.New(dataplane.Config{Backend: backend, Stale: stale, Flows: flows})
	if err != nil {
		return err
	}
	client := kubernetes.NewForConfigOrDie(&rest.Config{Host: url, ContentConfig: rest.ContentConfig{ContentType: runtime.ContentTypeProtobuf}})
	f := informers.NewSharedInformerFactoryWithOptions(client, 0, informers.WithTransform(kube.Slim))
	watch := kube.Config{Services: f.Core().V1().Services(), Slices: f.Discovery().V1().EndpointSlices(), Nodes: f.Core().V1().Nodes(), NodeName: nodeName}
	watch.Services.Informer()
	watch.Slices.Informer()
	watch.Nodes.Informer()
	f.Start(ctx.Done())
	ended := make(chan error, 2)
	go func() { ended <- plane.Run(ctx) }()
	go func() { ended <- kube.Watch(ctx, watch, plane) }()
	return <-ended
}
