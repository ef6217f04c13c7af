package upkeep

import (
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

// setupScript is the frame of Apt.Script. It must work with uutils, whose install cannot overwrite a file from standard
// input, and with apt 2.0, which reports a failed update only as a warning.
const setupScript = `#!/bin/sh
set -eu
die() { echo "$*" >&2; exit 1; }
# apt ignores files whose names end in "~".
write_file() {
  mkdir -p "${2%/*}"
  rm -f "$2~"
  (umask 077; base64 -d >"$2~")
  [ "$2" != @MIRRORS@ ] || sed -i "s|/suites/@COMMON@/|/suites/$suite/|" "$2~"
  chmod "$1" "$2~"
  mv -f "$2~" "$2"
}
host_suite() {
  { cat /etc/os-release || cat /usr/lib/os-release; } 2>/dev/null | tr -d "\"' \r\357\273\277" |
    awk -F= '{ value[$1] = $2 } END { print value["ID"] "-" value["VERSION_CODENAME"] }' |
    grep -x '[a-z0-9][a-z0-9._-]*-[a-z0-9][a-z0-9._]*' || echo @COMMON@
}
setup() {
[ "$(id -u)" = 0 ] || die 'this sets up apt: run it as root'
command -v apt-get >/dev/null || die 'this host has no apt-get: Tripod needs Debian or Ubuntu'
export LC_ALL=C
umask 022
suite=$(host_suite)
@FILES@
failed=
log=$(apt-get @OPTIONS@ -o APT::Update::Error-Mode=any update 2>&1 </dev/null) || failed=yes
printf '%s\n' "$log"
case $log in *'Failed to fetch'*) failed=yes ;; esac
[ -z "$failed" ] || die 'apt cannot read the supply: correct the error above, and run this again'
available='@SUITES@'
case " $available " in
*" $suite "*) ;;
*)
  [ "$suite" != @COMMON@ ] || suite='this host, whose os-release names no release'
  echo "Warning: the supply has no system packages for $suite (it has: ${available:-none})." >&2
  echo "Unless another apt source has containerd and the other dependencies, add a bundle for this release with 'controld supply add' on a peer, and run this again." >&2
  ;;
esac
echo 'apt is configured for the supply. Next: apt-get install noded (for a peer: controld), then run the join command.'
}
setup
`

// SetupScript returns a shell script that configures apt on a host without Tripod, for that host's release. It can be run
// again. If its download is truncated, the script does nothing.
func SetupScript(a upkeepapi.Apt) string {
	var files strings.Builder
	fmt.Fprintf(&files, "[ -e %s ] || [ -e %s ] || rm -f %s", peerIdentityFile, adminKubeconfig, PeerAuthFile)
	for _, f := range aptFiles(a, commonSuite) {
		fmt.Fprintf(&files, "\nwrite_file %o %s <<END\n%s\nEND", f.Mode, f.Path, base64.StdEncoding.EncodeToString(f.Data))
	}
	return strings.NewReplacer("@FILES@", files.String(), "@MIRRORS@", mirrorsFile, "@COMMON@", commonSuite,
		"@OPTIONS@", strings.Join(supplyOnlyOptions, " "), "@SUITES@", strings.Join(a.Suites, " ")).Replace(setupScript)
}
