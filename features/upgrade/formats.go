package upgrade

import (
	"fmt"
	"strconv"

	"github.com/tripod-cluster/tripod/features/supply/apt"
)

// A packageFormat is a stored format whose number the controld package declares in a control field; see docs/develop/stored-formats.md.
type packageFormat struct {
	name, controlField string
	current            int // the number that this version declares
}

var packageFormats = []packageFormat{
	{name: "store", controlField: "Tripod-Store-Format", current: 1},
	{name: "security", controlField: "Tripod-Security-Format", current: 1},
	{name: "fencing", controlField: "Tripod-Fencing-Format", current: 1},
	{name: "backup", controlField: "Tripod-Backup-Format", current: 1},
	{name: "Ceph", controlField: "Tripod-Ceph-Format", current: 1},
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
