package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/cmd/internal/inspect"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

func hardenCommand() *cobra.Command {
	var q securityapi.HardenRequest
	var wait time.Duration
	c := cli.Disruptive(&cobra.Command{
		Use:   "harden",
		Short: "Apply a security profile to the running cluster",
		Long: `Change the cluster's security settings. A setting whose flag is omitted keeps
its value. A cluster that still has the legacy profile of an earlier release
gets the standard one, even if ` + "`controld status`" + ` names a risk.

The standard profile encrypts Secrets, enforces the baseline Pod Security level,
and keeps the CA keys from API users. The cis profile adds seccomp, a PID limit,
warnings at the restricted level and a wider audit policy. Use --dry-run first
to list the workloads that it affects.

The peers restart one at a time, and then every noded restarts. Pods keep
running. If the command is interrupted, the change continues; run it again to
watch the progress.`,
		Example: `  controld harden
  controld harden --profile cis --dry-run
  controld harden --profile cis --tls-min-version 1.3`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if _, err := q.ApplyTo(security.Settings{}); err != nil {
				return err
			}
			if wait <= 0 {
				return errors.New("--wait must be positive, such as 10m")
			}
			return runHarden(c, q, wait)
		},
	})
	c.Flags().StringVar((*string)(&q.Profile), "profile", "", "security profile: standard or cis")
	c.Flags().StringVar(&q.TLSMinVersion, "tls-min-version", "", "minimum TLS version on all ports: 1.2 or 1.3")
	c.Flags().StringVar(&q.PodEncryption, "pod-encryption", "", "encryption of pod traffic between nodes: wireguard or none")
	completeSecurityFlags(c)
	c.Flags().DurationVar(&wait, "wait", 15*time.Minute, "how long to wait for the change to complete")
	cli.AddOutputFlag(c)
	return c
}

// previewHarden fails for blockers only in a dry run, because they do not keep the operator from watching a rollout.
func previewHarden(c *cobra.Command, q securityapi.HardenRequest) error {
	q.DryRun = true
	result, err := securityapi.NewClient(admin).Harden(c.Context(), q)
	if err != nil {
		return cli.PreviewUnavailable(err) // Only a dry run fails if the workloads cannot be checked.
	}
	if err := cli.PrintPreview(c, result, func(w io.Writer) error { return printHardenPreview(w, result) }); err != nil {
		return err
	}
	if len(result.Blockers) > 0 && cli.DryRun(c) {
		return errors.New("the cluster is not ready for this change: resolve the listed blockers")
	}
	return nil
}

func runHarden(c *cobra.Command, q securityapi.HardenRequest, wait time.Duration) error {
	plan := cli.Plan{Preview: func(io.Writer) error { return previewHarden(c, q) }}
	if !cli.DryRun(c) {
		plan.Effects = "A change restarts the peers one at a time, and then every noded. Pods keep running."
	}
	if proceed, err := cli.Confirm(c, plan); !proceed {
		return err
	}
	result, err := securityapi.NewClient(admin).Harden(c.Context(), q)
	if err != nil {
		return err
	}
	progress := cli.ProgressWriter(c)
	if result.Changed {
		printHardenChanges(progress, result)
		printRejectedWorkloads(progress, result.Affected)
	}
	ctx, cancel := context.WithTimeout(c.Context(), wait)
	defer cancel()
	status, err := awaitSecurityRollout(ctx, securityapi.NewClient(admin).Security, result.Settings, progress)
	if err != nil {
		return err
	}
	if err := awaitSecretsEncrypted(ctx, progress); err != nil {
		return err
	}
	for _, node := range status.OfflineNodes {
		result.Warnings = append(result.Warnings, "node "+node+" is not ready, and applies the settings when it returns")
	}
	return cli.Print(c, result, func(w io.Writer) error {
		inspect.PrintSecurityStatus(w, &status)
		if !result.Previous.Hardened() {
			fmt.Fprint(w, stepsAfterHardening)
		}
		return nil
	})
}

// awaitSecurityRollout waits until all peers and Ready nodes run with the settings.
func awaitSecurityRollout(ctx context.Context, status func(context.Context) (peer.SecurityStatus, error), want security.Settings, out io.Writer) (peer.SecurityStatus, error) {
	return securityapi.AwaitRollout(ctx, status, want, cli.Watch(out, 0).Show)
}
