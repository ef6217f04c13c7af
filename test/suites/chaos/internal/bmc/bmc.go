// Package bmc gives a host of the fleet a simulated Redfish BMC on the switch, and declares it to the cluster.
package bmc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/test/harness/bmcsim"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
)

const port = 8443

// Start serves until the result is closed. The BMC also reports power cuts, so fencing can use it as a proof.
func Start(ctx context.Context, d *driver.Driver, host int) (io.Closer, error) {
	action := func(switchHost func(context.Context, int) error) func() {
		return func() {
			// The step fails too, because the host does not reach the requested state.
			if err := switchHost(ctx, host); err != nil {
				driver.Logf("the BMC cannot switch host %d: %v", host, err)
			}
		}
	}
	chassis := bmcsim.Host{IsOn: func() bool { return d.IsOn(host) }, PowerOn: action(d.PowerOn), PowerOff: action(d.PowerOff), Shutdown: action(d.ShutDown)}
	err := driver.Retry(ctx, func(ctx context.Context) error {
		node, err := d.API.CoreV1().Nodes().Get(ctx, d.Host(host), metav1.GetOptions{})
		if err != nil {
			return err
		}
		if chassis.UUID = node.Status.NodeInfo.SystemUUID; chassis.UUID == "" {
			return errors.New("the node has not reported its system UUID")
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	var server *bmcsim.Redfish
	owner := &simulatorOwner{}
	err = d.Inside(d.Switch(), func() error {
		server = bmcsim.StartRedfish(owner, d.SwitchAddress(port), chassis, bmcsim.AllQuirks)
		return nil
	})
	if err != nil {
		return nil, err
	}
	machine := map[string]any{"apiVersion": "tripod.dev/v1", "kind": "Machine", "metadata": map[string]string{"name": d.Host(host)}, "spec": server.Spec()}
	for _, object := range []any{bmcsim.Secret(), machine} {
		manifest, err := yaml.Marshal(object)
		if err == nil {
			err = d.RetryApply(ctx, string(manifest))
		}
		if err != nil {
			return nil, errors.Join(err, owner.Close())
		}
	}
	return owner, nil
}

// simulatorOwner takes the place of the test that usually owns a simulator.
type simulatorOwner struct{ cleanups []func() }

func (*simulatorOwner) Helper() {}

func (o *simulatorOwner) Cleanup(f func()) { o.cleanups = append(o.cleanups, f) }

// Fatal must not return. It is called only if the port is taken, which means that another run uses the fleet.
func (*simulatorOwner) Fatal(args ...any) { panic("start the simulated BMC: " + fmt.Sprint(args...)) }

func (o *simulatorOwner) Close() error {
	for _, cleanup := range slices.Backward(o.cleanups) {
		cleanup()
	}
	return nil
}
