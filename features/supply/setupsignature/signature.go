// Package setupsignature signs the script that configures apt on a new host, and generates the shell code that verifies
// it.
//
// The script runs as root, also on future peers, and TLS alone does not authenticate it: apt can only check the peer's
// address, and whoever may approve a CSR can get a certificate for that address from the cluster CA.
package setupsignature

import (
	"encoding/base64"
	"fmt"

	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// linePrefix begins the last line of a signed script. The rest of that line is the signature of all earlier lines.
const linePrefix = "# signature: "

// signingKey derives a key that signs nothing else from the newest CA, so it changes only with the CA bundle.
func signingKey(dir pki.Dir) (apt.Key, error) {
	generations, err := dir.Generations()
	if err != nil {
		return apt.Key{}, err
	}
	return apt.NewKey("Tripod cluster's setup script", append([]byte("setup script\x00"), generations[0].Bundle.CA.Key...))
}

// Sign appends a signature to a shell script. The signature is a comment, so the result also runs without verification.
func Sign(dir pki.Dir, script string) (string, error) {
	key, err := signingKey(dir)
	if err != nil {
		return "", err
	}
	script += "\n"
	signature, err := key.SignDetached([]byte(script))
	if err != nil {
		return "", err
	}
	return script + linePrefix + base64.StdEncoding.EncodeToString(signature) + "\n", nil
}

// VerifyAndRun returns shell code that runs the script "$dir/setup" if Sign has signed it, and exits with status 1
// otherwise. $dir must be a private directory. apt depends on gpgv or sqv, whose arguments differ between versions.
func VerifyAndRun(dir pki.Dir) (string, error) {
	key, err := signingKey(dir)
	if err != nil {
		return "", err
	}
	public, err := key.Public()
	if err != nil {
		return "", err
	}
	return fmt.Sprintf(`echo %s | base64 -d >"$dir/key.gpg"
sed '$d' "$dir/setup" >"$dir/signed"
verify() {
  sed -n '$s/^%s//p' "$dir/setup" | base64 -d >"$dir/signature" || return
  if command -v gpgv; then
    gpgv --homedir "$dir" --ignore-time-conflict --keyring "$dir/key.gpg" "$dir/signature" "$dir/signed"
  else
    sqv --keyring "$dir/key.gpg" --signature-file "$dir/signature" "$dir/signed" ||
      sqv --keyring "$dir/key.gpg" "$dir/signature" "$dir/signed"
  fi
}
verify >/dev/null 2>"$dir/errors" || {
  cat "$dir/errors" >&2
  echo 'The apt settings are not signed by this cluster. Nothing was changed. Check that no other host uses the address of the peer.' >&2
  exit 1
}
sh "$dir/signed"`, base64.StdEncoding.EncodeToString(public), linePrefix), nil
}
