package upgrade

import (
	"context"
	"fmt"
	"strconv"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/internal/records"
)

// A packageFormat is a stored format whose number the controld package declares in a control field; see docs/develop/stored-formats.md.
type packageFormat struct {
	name, controlField string
	current            int    // the number that this version declares
	lastReleaseWithout string // used for versions whose package is not in the supply
}

var (
	storeFormat    = packageFormat{"store", "Tripod-Store-Format", 1, "0.1.0~362"}
	securityFormat = packageFormat{"security", "Tripod-Security-Format", 1, "0.1.0~991"}
	fencingFormat  = packageFormat{"fencing", "Tripod-Fencing-Format", 1, "0.1.0~991"}
	backupFormat   = packageFormat{"backup", "Tripod-Backup-Format", 1, "0.1.0~2203"}
	cephFormat     = packageFormat{"Ceph", "Tripod-Ceph-Format", 1, "0.1.0~2203"}

	packageFormats = []packageFormat{storeFormat, securityFormat, fencingFormat, backupFormat, cephFormat}

	requiredFormats = map[operation.Kind]map[Role]packageFormat{
		operation.Hardening:     {Peer: securityFormat, Node: securityFormat},
		operation.EnableFencing: {Peer: fencingFormat},
		operation.StorageChange: {Peer: cephFormat},
	}
)

// readableBy reports whether a version of controld can read the format with the given number.
func (f packageFormat) readableBy(c *supply.Catalog, version string, number int) bool {
	control, ok := targetPackageControlFields(c, version)
	if !ok {
		return number <= 1 && apt.Compare(version, f.lastReleaseWithout) > 0
	}
	declared, err := strconv.Atoi(control.Get(f.controlField))
	return err == nil && declared >= max(number, 1)
}

// oneWayReason explains why an upgrade to a package could not be rolled back. It returns "" if it could.
func oneWayReason(version string, control apt.Paragraph) string {
	for _, f := range packageFormats {
		declared := control.Get(f.controlField)
		if number, err := strconv.Atoi(declared); declared != "" && (err != nil || number > f.current) {
			return fmt.Sprintf("controld %s uses %s format %s, which this version cannot read: the only rollback is to install the earlier packages and run `controld snapshot restore`", version, f.name, declared)
		}
	}
	return ""
}

// OutdatedHosts describes the hosts whose installed package cannot read what an operation stores. ownVersion is the
// version of this program. The returned version of the plan must guard that write, because a rollback can start at any time.
func (k *Coordinator) OutdatedHosts(ctx context.Context, kind operation.Kind, ownVersion string) (outdated []string, plan records.Version, err error) {
	if _, plan, err = k.readPlan(); err != nil {
		return nil, plan, err
	}
	members, _, err := k.membersAndReports(ctx)
	if err != nil {
		return nil, plan, err
	}
	catalog, err := k.Supply.Catalog()
	if err != nil {
		return nil, plan, err
	}
	for _, m := range members {
		format, needed := requiredFormats[kind][m.Role]
		if needed && m.Package != "" && m.Package != ownVersion && !format.readableBy(catalog, m.Package, format.current) {
			outdated = append(outdated, fmt.Sprintf("%s has version %s installed: upgrade it", m.Host, m.Package))
		}
	}
	return outdated, plan, nil
}
