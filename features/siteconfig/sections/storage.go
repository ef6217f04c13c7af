package sections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/netip"
	"path"
	"path/filepath"
	"slices"

	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const monitorCount = 3

func (s *Storage) validate(errs *keyErrors) {
	switch {
	case s == nil:
	case s.Ceph != nil && s.ExternalCeph != nil:
		errs.addf("storage.externalCeph", "a site has one Ceph cluster: remove this key or ceph")
	case s.Ceph != nil:
		s.Ceph.validate(errs)
	case s.ExternalCeph != nil:
		if len(s.ExternalCeph.Monitors) == 0 {
			errs.addf("storage.externalCeph.monitors", "there is no monitor: list the addresses from `ceph mon dump`")
		}
		errs.add("storage.externalCeph.monitors", errorOf(cephapi.ParseMonitors(s.ExternalCeph.Monitors)))
		if s.ExternalCeph.Keyring == "" {
			errs.addf("storage.externalCeph.keyring", "the path is missing: write the file with `ceph auth get client.NAME -o FILE`")
		}
	}
}

func (c *Ceph) validate(errs *keyErrors) {
	checkName := func(key, node string) {
		if len(validation.IsDNS1123Subdomain(node)) > 0 {
			errs.addf(key, "%q is not the name of a node: see `kubectl get nodes`", node)
		}
	}
	if c.Monitors != nil && (len(c.Monitors) != monitorCount || len(hostsOf(c.Monitors)) != monitorCount) {
		errs.addf("storage.ceph.monitors", "list %d nodes with different host names", monitorCount)
	}
	for _, node := range c.Monitors {
		checkName("storage.ceph.monitors", node)
	}
	for _, node := range slices.Sorted(maps.Keys(c.Disks)) {
		key, seen := disksKey(node), map[string]bool{}
		checkName(key, node)
		for _, d := range c.Disks[node] {
			if !path.IsAbs(d.Device) {
				errs.addf(key, "the device %q is not an absolute path: see `lsblk --paths` on the host", d.Device)
			} else if seen[path.Clean(d.Device)] {
				errs.addf(key, "%s is listed twice: remove one entry", d.Device)
			}
			seen[path.Clean(d.Device)] = true
			errs.add(key, errorOf(d.memory()))
		}
	}
}

func disksKey(node string) string { return "storage.ceph.disks." + node }

func (d Disk) memory() (int64, error) {
	if d.Memory == "" {
		return cephapi.DefaultDiskMemory, nil
	}
	quantity, err := resource.ParseQuantity(d.Memory)
	if err != nil || quantity.CmpInt64(cephapi.MinDiskMemory) < 0 || quantity.CmpInt64(1<<50) > 0 {
		return 0, fmt.Errorf("the memory %q of %s is not valid: write a size of at least 1Gi", d.Memory, d.Device)
	}
	return quantity.Value(), nil
}

// planStorage stores the deferred work first, so that the leader does not begin what the file no longer has.
func (p *planner) planStorage(want *Storage, dir string) {
	if want == nil {
		return
	}
	if want.Ceph != nil {
		p.planCeph(want.Ceph)
		return
	}
	p.planDeferred(Deferred{})
	if want.ExternalCeph != nil {
		p.planConnection(want.ExternalCeph, dir)
	} else if p.have.ceph.FSID != "" {
		p.notef("storage", "the site uses Ceph, which the file does not list: list it, or run `controld storage disconnect`")
	}
}

func (p *planner) planConnection(want *ExternalCeph, dir string) {
	const key = "storage.externalCeph"
	keyring := want.Keyring
	if !filepath.IsAbs(keyring) {
		keyring = filepath.Join(dir, keyring)
	}
	have := cmp.Or(p.have.ceph.Connection, &cephapi.ConnectRequest{})
	request := cephapi.ConnectRequest{
		Monitors: valid(cephapi.ParseMonitors(want.Monitors)), BlockPool: cmp.Or(want.Pool, have.BlockPool), FileSystem: cmp.Or(want.FileSystem, have.FileSystem),
	}
	var err error
	switch request.User, request.Key, err = cephapi.ReadKeyring(keyring); {
	case errors.Is(err, fs.ErrNotExist) && want.Keyring == KeyringFile && have.Key != "":
		request.User, request.Key = have.User, have.Key
		p.notef(key+".keyring", "%s is not in %s, so the site keeps its key", KeyringFile, dir)
	case err != nil:
		p.refusals.add(key+".keyring", err)
		return
	}
	switch {
	case p.have.ceph.Connection == nil && p.have.ceph.FSID != "" || len(p.have.ceph.Enabling) > 0:
		p.refusals.addf(key, "the site has a Ceph cluster that Tripod has set up: describe it with the key ceph, or run `controld storage disconnect` first")
		return
	case request.BlockPool+request.FileSystem == "":
		p.refusals.addf(key, "the connection has no use: write pool, fileSystem or both")
		return
	}
	var changed differences
	// The site follows Ceph's own list of monitors, so one of them identifies the cluster.
	if !slices.ContainsFunc(request.Monitors, func(m netip.AddrPort) bool { return slices.Contains(have.Monitors, m) }) {
		changed.compare("the monitors", list(texts(have.Monitors)), list(texts(request.Monitors)))
	}
	changed.compare("the user", cmp.Or(have.User, None), request.User)
	changed.compare("the pool", cmp.Or(have.BlockPool, None), cmp.Or(request.BlockPool, None))
	changed.compare("the file system", cmp.Or(have.FileSystem, None), cmp.Or(request.FileSystem, None))
	if have.Key != request.Key {
		changed = append(changed, "the key to that in "+want.Keyring)
	}
	if len(changed) == 0 {
		return
	}
	p.addRequest(Step{
		Key: key, Description: "connect to Ceph, changing " + changed.String(),
		Effects: "The peers will store the key of client." + request.User + ", and all nodes will get Ceph's client.",
	}, func(ctx context.Context, out io.Writer) error {
		return changeCeph(ctx, p.admin, cephapi.ConnectRoute, request, out)
	}, nil)
}

func changeCeph[Request any](ctx context.Context, admin hostapi.Target, route hostapi.Route[Request, hostapi.Raw], request Request, out io.Writer) error {
	warned, err := cephapi.Change(ctx, admin, route, request, out)
	if err == nil && warned {
		return fmt.Errorf("%w: see the warnings above", ErrUnverified)
	}
	return err
}
