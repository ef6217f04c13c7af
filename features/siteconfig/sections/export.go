package sections

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// KeyringFile is the value of storage.externalCeph.keyring in an export.
const KeyringFile = "secrets/ceph.keyring"

// Export returns the site's sections, and the contents of the secret files that they name, by relative path. It omits the
// work that waits for hosts, because the site does not have its result.
func Export(ctx context.Context, admin hostapi.Target) (_ Sections, files map[string][]byte, _ error) {
	have, err := observe(ctx, admin, allSections)
	if err != nil {
		return Sections{}, nil, err
	}
	if c := have.ceph.Connection; c != nil {
		files = map[string][]byte{KeyringFile: fmt.Appendf(nil, "[client.%s]\n\tkey = %s\n", c.User, c.Key)}
	}
	return have.export(), files, nil
}

func (s state) export() Sections {
	pools := map[string]AddressPool{}
	for name, p := range s.pools {
		pools[name] = p.Spec.withDefaults()
	}
	return Sections{
		Network: &Network{
			VirtualIP: cmp.Or(s.VirtualIP, None), PodCIDRs: texts(s.networks.Networks.Pods), ServiceCIDRs: texts(s.networks.Networks.Services),
			NodePortRange: s.NodePortRange, APINames: append([]string{}, s.APINames...),
		},
		Security:     new(s.exportSecurity()),
		AddressPools: pools,
		DNS:          &DNS{Upstreams: append([]string{}, s.dns.Upstreams...), StubDomains: nonNil(s.dns.Stubs), Hosts: nonNil(s.dns.Hosts)},
		Fencing:      &Fencing{Enabled: new(s.fencing.Enabled), MaxFenced: s.fencing.MaxFenced, LeaseTime: s.fencing.LeaseTime},
		Storage:      exportStorage(s.ceph),
	}
}

func (s state) exportSecurity() Security {
	settings := s.security.Settings
	return Security{
		Profile: cmp.Or(string(settings.Profile), legacyProfile), TLSMinVersion: cmp.Or(settings.TLSMinVersion, "1.2"),
		PodEncryption: cmp.Or(settings.PodEncryption, None), ServiceAccountAlgorithm: s.TokenAlgorithm,
	}
}

func exportStorage(l cephapi.Layout) *Storage {
	if c := l.Connection; c != nil {
		return &Storage{ExternalCeph: &ExternalCeph{Monitors: texts(c.Monitors), Keyring: KeyringFile, Pool: c.BlockPool, FileSystem: c.FileSystem}}
	}
	if l.FSID == "" {
		return &Storage{}
	}
	disks := map[string][]Disk{}
	for _, d := range l.Disks {
		// After a disk was swapped, the old OSD has the same path until it is removed.
		if slices.ContainsFunc(l.Disks, func(o cephapi.AddedDisk) bool { return o.Node == d.Node && o.Device == d.Device && o.ID > d.ID }) {
			continue
		}
		disk := Disk{Device: d.Device}
		// The default is left out like an unknown size, so that a site built from this export has the same export.
		if d.Memory != 0 && d.Memory != cephapi.DefaultDiskMemory {
			disk.Memory = memoryText(d.Memory)
		}
		disks[d.Node] = append(disks[d.Node], disk)
	}
	return &Storage{Ceph: &Ceph{Monitors: l.Monitors, Disks: disks}}
}

func memoryText(bytes int64) string { return resource.NewQuantity(bytes, resource.BinarySI).String() }

func texts[T fmt.Stringer](values []T) []string {
	all := []string{}
	for _, v := range values {
		all = append(all, v.String())
	}
	return all
}

func nonNil(entries map[string][]string) map[string][]string {
	all := map[string][]string{}
	maps.Copy(all, entries)
	return all
}
