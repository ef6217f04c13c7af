package main

import (
	"fmt"
	"io"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

const standardProfileEffects = `  Secrets are encrypted at rest.
  Profiling endpoints and TLS ciphers without authenticated encryption are turned off.
  New pod tokens expire after an hour, so applications must reread their token file.
  Controllers act under their own identities, and existing peer tokens stop working.
`

const cisProfileEffects = `  Pod Security warns and audits at the restricted level.
  Containers get the runtime's seccomp profile by default, and pods get a PID limit.
  The built-in audit policy records more requests.
`

const stepsAfterHardening = `
Next steps (see /usr/share/doc/controld/docs/security/hardening.md):
  Make sure that you have the recovery key. A restore on new hosts needs it to read Secrets.
  Take a new snapshot. Earlier ones may hold unencrypted Secrets; delete them when you no longer need them.
  The Raft files on each peer can hold unencrypted Secrets for days. Never delete these files; to
    replace them now, see "Remove unencrypted copies" in encryption-at-rest.md.
  Rotate the CAs to revoke the admin kubeconfigs that were issued before hardening.
`

func printHardenChanges(w io.Writer, r securityapi.HardenResult) {
	fmt.Fprintf(w, "current: %s\nnew:     %s\n", r.Previous, r.Settings)
	if !r.Previous.Hardened() {
		fmt.Fprint(w, standardProfileEffects)
	}
	if r.Settings.Profile == security.CIS && r.Previous.Profile != security.CIS {
		fmt.Fprint(w, cisProfileEffects)
	}
	for _, warning := range r.Warnings {
		fmt.Fprintf(w, "warning: %s\n", warning)
	}
}

func printRejectedWorkloads(w io.Writer, rejected []securityapi.AffectedWorkload) {
	for _, a := range rejected {
		fmt.Fprintf(w, "warning: %s %s/%s: %s\n", a.Kind, a.Namespace, a.Name, a.Effect)
	}
	if len(rejected) > 0 {
		fmt.Fprintln(w, "Change these workloads, or label their namespaces pod-security.kubernetes.io/enforce=privileged.")
	}
}

func printHardenPreview(w io.Writer, r securityapi.HardenResult) error {
	printHardenChanges(w, r)
	for _, blocker := range r.Blockers {
		fmt.Fprintf(w, "blocker: %s\n", blocker)
	}
	t := cli.NewTable(w)
	if len(r.Affected) > 0 {
		fmt.Fprint(t, "\nCONTROL\tNAMESPACE\tWORKLOAD\tEFFECT\n")
	} else if r.Settings.Profile == security.CIS {
		fmt.Fprint(t, "\nNo affected workload was found.\n")
	}
	for _, a := range r.Affected {
		fmt.Fprintf(t, "%s\t%s\t%s/%s\t%s\n", a.Control, a.Namespace, a.Kind, a.Name, a.Effect)
	}
	fmt.Fprintln(t)
	return t.Flush()
}
