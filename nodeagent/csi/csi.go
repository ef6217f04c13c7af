// Package csi is the registry of this node's CSI drivers. It accepts registrations from package plugins, provides a
// gRPC client for each driver, and maintains the node's CSINode object.
package csi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/nodeagent/plugins"
)

// Timeout limits one call to a driver, as in kubelet. The driver may still be working on a call that has timed out.
const Timeout = 2 * time.Minute

// Drivers holds this node's registered CSI drivers by name. It implements plugins.Handler.
type Drivers struct {
	log      *slog.Logger
	nodeInfo *nodeInfoManager

	mu                    sync.Mutex
	registrationsByDriver map[string][]*Driver // the registrations of each driver; the last one is active
}

// New returns an empty registry for the named node.
func New(node string, client kubernetes.Interface, log *slog.Logger) *Drivers {
	return &Drivers{log: log, nodeInfo: newNodeInfoManager(node, client, log), registrationsByDriver: map[string][]*Driver{}}
}

// Run keeps the Node and the CSINode up to date until ctx is cancelled.
func (d *Drivers) Run(ctx context.Context) { d.nodeInfo.run(ctx) }

// ErrNotRegistered means that a driver is not registered on this node.
var ErrNotRegistered = errors.New("not found in the list of registered CSI drivers")

// Get returns the active registration of the named driver.
func (d *Drivers) Get(name string) (*Driver, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if all := d.registrationsByDriver[name]; len(all) > 0 {
		return all[len(all)-1], nil
	}
	return nil, fmt.Errorf("driver name %s %w: check that its pod is running on this node, and see the log of its node-driver-registrar", name, ErrNotRegistered)
}

// Register adds a driver after it has returned valid node information.
func (d *Drivers) Register(ctx context.Context, p plugins.Plugin) error {
	v, err := highestVersion(p)
	if err != nil {
		return err
	}
	if p.Name == "" {
		return fmt.Errorf("the CSI driver at %s has no name", p.Endpoint)
	}
	driver, err := dial(p, v)
	if err != nil {
		return err
	}
	callCtx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	info, err := driver.nodeInfo(callCtx)
	if err == nil {
		err = d.nodeInfo.checkTopology(ctx, p.Name, info)
	}
	if err != nil {
		driver.close()
		return fmt.Errorf("CSI driver %s: %w", p.Name, err)
	}
	d.add(driver, info)
	d.nodeInfo.syncNow(ctx)
	return nil
}

// add stores a registration, replacing any earlier one from the same socket.
func (d *Drivers) add(driver *Driver, info nodeInfo) {
	p := driver.plugin
	d.mu.Lock()
	defer d.mu.Unlock()
	all := slices.DeleteFunc(slices.Clone(d.registrationsByDriver[p.Name]), func(old *Driver) bool {
		if old.plugin.Socket == p.Socket {
			old.close()
			return true
		}
		return false
	})
	// The highest version is active, and among equal versions the latest registration. This allows a driver to be
	// upgraded while its volumes are in use.
	i, _ := slices.BinarySearchFunc(all, driver, func(a, b *Driver) int {
		if a.version.GreaterThan(b.version) {
			return 1
		}
		return -1
	})
	d.registrationsByDriver[p.Name] = slices.Insert(all, i, driver)
	d.nodeInfo.setDriverInfo(p.Name, info)
}

// Unregister removes a driver whose registration socket was deleted.
func (d *Drivers) Unregister(_ context.Context, p plugins.Plugin) {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := slices.DeleteFunc(slices.Clone(d.registrationsByDriver[p.Name]), func(old *Driver) bool {
		if old.plugin.Socket == p.Socket {
			old.close()
			return true
		}
		return false
	})
	d.registrationsByDriver[p.Name] = all
	if len(all) == 0 {
		delete(d.registrationsByDriver, p.Name)
		d.nodeInfo.removeDriverInfo(p.Name)
	}
}

// highestVersion returns the highest CSI version that both the driver and this node support.
func highestVersion(p plugins.Plugin) (*version.Version, error) {
	var highest *version.Version
	for _, s := range p.Versions {
		v, err := version.ParseGeneric(s)
		if err != nil {
			return nil, fmt.Errorf("CSI driver %s reports the invalid version %q: %w", p.Name, s, err)
		}
		if v.Major() == 1 && (highest == nil || v.GreaterThan(highest)) {
			highest = v
		}
	}
	if highest == nil {
		return nil, fmt.Errorf("CSI driver %s supports versions [%s], but this node requires 1.x", p.Name, strings.Join(p.Versions, " "))
	}
	return highest, nil
}
