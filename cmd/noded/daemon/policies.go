package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"path/filepath"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/record"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy/feed"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy/guard"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/network"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
)

const (
	// feedReconnectDelay is the pause after the connection to the policy feed closes.
	feedReconnectDelay = time.Second
	// policyStreamMinAge is the age from which a stream that the peer ends is reopened without that pause.
	policyStreamMinAge = 30 * time.Second
	// feedDeniedDelay is the pause after the peer denied access to the policy feed.
	feedDeniedDelay = 3 * time.Second
)

// networkPolicyGate enforces network policies, and delays a pod's containers until the pod's rules are in place.
type networkPolicyGate struct {
	enforcer *guard.Guard
	disabled bool // network.policies is "none"
}

var _ parts.StartGate = networkPolicyGate{}

// newNetworkPolicyGate creates the node's network policy enforcer. otherCNI names the third-party CNI that provides the pod
// network, if any.
func newNetworkPolicyGate(cfg config.Config, node string, api kubernetes.Interface, otherCNI func() string, tables *netrules.Owner, log *slog.Logger) (networkPolicyGate, error) {
	events := record.NewBroadcaster()
	events.StartRecordingToSink(&typedcore.EventSinkImpl{Interface: api.CoreV1().Events("")})
	recorder := events.NewRecorder(scheme.Scheme, v1.EventSource{Component: "noded", Host: node})
	ref := &v1.ObjectReference{Kind: "Node", APIVersion: "v1", Name: node, UID: types.UID(node)}
	off := cfg.Network.Policies == "none"
	g, err := guard.New(guard.Config{File: filepath.Join(cfg.StateDir, "policies.json"), Owner: tables, Bridge: network.Bridge, Leave: otherCNI, Off: off, WaitForTunnelSources: true, Log: log, Warn: func(why string) {
		recorder.Event(ref, v1.EventTypeWarning, "NetworkPoliciesNotEnforced", why)
	}})
	return networkPolicyGate{g, off}, err
}

// watchPolicyFeed passes updates from the control plane's policy feed to the enforcer until ctx is cancelled.
func (p networkPolicyGate) watchPolicyFeed(ctx context.Context, c rest.Interface) {
	if p.disabled {
		<-ctx.Done()
	}
	for ctx.Err() == nil {
		opened := time.Now()
		err := feed.Follow(ctx, func(ctx context.Context) (io.ReadCloser, error) {
			return c.Get().AbsPath(feed.Path).SetHeader("Accept", "application/json").Stream(ctx)
		}, p.enforcer.Update)
		if errors.Is(err, feed.ErrClosed) && time.Since(opened) >= policyStreamMinAge {
			continue // The stream has probably reached its maximum age. Otherwise the next request fails.
		}
		pause := feedReconnectDelay
		if apierrors.IsForbidden(err) {
			p.enforcer.Denied(fmt.Errorf("%w: check the ClusterRole and ClusterRoleBinding tripod:node-policies, and any authorization webhook", err))
			pause = feedDeniedDelay
		} else {
			p.enforcer.Disconnected(err)
		}
		delay.Sleep(ctx, pause)
	}
}

// Admit waits until the network policies are enforced for the pod's IPs.
func (p networkPolicyGate) Admit(ctx context.Context, pod *v1.Pod, ips []string) error {
	if pod.Spec.HostNetwork {
		return nil
	}
	var addrs []netip.Addr
	for _, ip := range ips {
		a, err := netip.ParseAddr(ip)
		if err != nil {
			return fmt.Errorf("address of the pod: %w", err)
		}
		addrs = append(addrs, a.Unmap())
	}
	return p.enforcer.Admit(ctx, string(pod.UID), addrs)
}

// Prepare implements parts.Part.
func (networkPolicyGate) Prepare(context.Context, *v1.Pod) error { return nil }

// Container implements parts.Part. Network policies add nothing to a container.
func (networkPolicyGate) Container(context.Context, *v1.Pod, *v1.Container, func(string) (string, bool)) (parts.ContainerEdits, error) {
	return parts.ContainerEdits{}, nil
}

// Release implements parts.Part.
func (p networkPolicyGate) Release(_ context.Context, pod types.UID) error {
	p.enforcer.Forget(string(pod))
	return nil
}

// Pods implements parts.Part.
func (p networkPolicyGate) Pods() []types.UID {
	var out []types.UID
	for _, uid := range p.enforcer.Pods() {
		out = append(out, types.UID(uid))
	}
	return out
}

func (p networkPolicyGate) feature(api rest.Interface) feature.Feature {
	return feature.Of(
		feature.Task{Name: "network policies", Run: p.enforcer.Run},
		feature.Forever("network policy feed", func(ctx context.Context) { p.watchPolicyFeed(ctx, api) }),
	)
}
