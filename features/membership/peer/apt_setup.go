package peer

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/features/supply/setupsignature"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// aptHelper returns the command of apt's downloader, which, unlike curl and wget, exists on every Debian and Ubuntu host.
// Its sandbox user could not write to a private temporary directory. A proxy setting for one host overrides all others.
func (i *TokenIssuer) aptHelper() string {
	return "/usr/lib/apt/apt-helper -qq -o APT::Sandbox::User=root -o Acquire::https::Proxy::" + i.Identity.Address + "=DIRECT"
}

// aptSetupCommand returns the command that configures apt on a new host. The host has no CA yet, so the command downloads
// bootstrapScript without credentials and verifies its hash. The command stops working when the cluster's CAs change.
func (i *TokenIssuer) aptSetupCommand(token pki.Token) (string, error) {
	script, err := i.bootstrapScript()
	if err != nil {
		return "", err
	}
	return fmt.Sprintf(`(d=$(mktemp -d) && trap 'rm -r "$d"' EXIT && %s -o Acquire::https::Verify-Peer=false download-file '%s' "$d/s" SHA256:%x && LOGIN=join:%s sh "$d/s")`,
		i.aptHelper(), i.url(bootstrapScriptRoute.Path), sha256.Sum256([]byte(script)), token.Bearer()), nil
}

// bootstrapScript returns a script that verifies this peer with the cluster's CA, and only then sends the token in $LOGIN
// to download the setup script. It ignores the host's apt configuration, which could turn that verification off.
func (i *TokenIssuer) bootstrapScript() (string, error) {
	trust, err := i.PKI.Trust()
	if err != nil {
		return "", err
	}
	run, err := setupsignature.VerifyAndRun(i.PKI)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf(`#!/bin/sh
set -eu
dir=$(mktemp -d)
trap 'rm -r "$dir"' EXIT
mkdir "$dir/apt.conf.d" "$dir/auth.conf.d"
cat >"$dir/ca.crt" <<END
%[1]s
END
echo "Dir::Etc \"$dir\"; Acquire::Retries 0; Acquire::https::CaInfo \"$dir/ca.crt\";" >"$dir/config"
(umask 077; echo "machine %[2]s:%[3]d login ${LOGIN%%%%:*} password ${LOGIN#*:}" >"$dir/auth.conf")
unset LOGIN
APT_CONFIG="$dir/config" %[4]s download-file '%[5]s' "$dir/setup" || {
  echo 'Cannot download the apt settings. If the token has expired, run "controld token" on a peer for a new command.' >&2
  exit 1
}
%[6]s
`, strings.TrimSpace(trust.Bundle), i.Identity.Address, i.APIPort, i.aptHelper(), i.url(apiserver.PathSetup), run), nil
}

func (i *TokenIssuer) serveBootstrapScript(w http.ResponseWriter, _ *http.Request) {
	script, err := i.bootstrapScript()
	if err != nil {
		http.Error(w, "this peer cannot read the cluster's CA certificates", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/x-shellscript")
	_, _ = io.WriteString(w, script) // fails only if the client has disconnected
}

func (i *TokenIssuer) url(path string) string {
	return "https://" + hostport.Join(i.Identity.Address, i.APIPort) + path
}
