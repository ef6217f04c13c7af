package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/security/kubeconfig"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

func kubeconfigCommand(f *flags) *cobra.Command {
	var user, lifetime, output, renew, server string
	var groups []string
	var yes bool
	c := cli.Exporting(&cobra.Command{
		Use:   "kubeconfig",
		Short: "Create, renew, list or revoke kubeconfigs",
		Long: `Create a kubeconfig with a new client certificate, signed on this peer. Without
--user, it is for the cluster administrator. To grant permissions to another
user, bind RBAC roles to the user or to its groups. The cluster records each
certificate, so only the administrator's can be created without a quorum.`,
		Example: `  controld kubeconfig --user alice --group dev --lifetime 90d -o alice.kubeconfig
  controld kubeconfig --renew alice.kubeconfig`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := f.load()
			if err != nil {
				return err
			}
			p, err := kubeconfig.Open(cfg)
			if err != nil {
				return err
			}
			p.UseDaemon(c.Context(), admin, func(reason error) {
				c.PrintErrf("warning: the certificate will be recorded only when it is first used: %v\n", reason)
			})
			if renew != "" {
				if user != "" || output != "" || server != "" || len(groups) > 0 || c.Flags().Changed("lifetime") {
					return errors.New("--renew keeps the file's user, groups and lifetime: do not combine it with other flags")
				}
				return renewKubeconfig(c, p, renew, yes)
			}
			if yes {
				return errors.New("--yes needs --renew")
			}
			if err := p.UseServer(server); err != nil {
				return err
			}
			if user == "" {
				if len(groups) > 0 {
					return errors.New("--group needs --user")
				}
				user = kubeconfig.AdminUser
				if groups, err = p.AdminGroups(); err != nil {
					return err
				}
			}
			valid, err := parseLifetime(lifetime)
			if err != nil {
				return fmt.Errorf("--lifetime: %w", err)
			}
			toStdout := output == "" || output == "-"
			if err := checkNewFile(output); err != nil && !toStdout { // A certificate that nobody gets would still be listed.
				return err
			}
			k, err := p.New(user, splitGroups(groups), valid, time.Now())
			if err != nil {
				return err
			}
			if toStdout {
				_, err = c.OutOrStdout().Write(k)
				return err
			}
			return writeKubeconfig(output, k)
		},
	})
	c.Flags().StringVar(&user, "user", "", "user name (default: admin, the cluster administrator)")
	c.Flags().StringArrayVar(&groups, "group", nil, "group of the user, or a comma-separated list of groups (repeatable)")
	c.Flags().StringVar(&lifetime, "lifetime", "365d", "validity of the certificate, such as 90d or 12h; at most 365d")
	cli.AddOutputFileFlag(c, &output, "file to create, with mode 0600 (default: standard output)")
	c.Flags().StringVar(&renew, "renew", "", "renew this cluster's certificates in the given kubeconfig, in place, if they are due")
	c.Flags().StringVar(&server, "server", "", "name or address from the API certificate to connect to, as HOST, HOST:PORT or a URL (default: the virtual IP, or this peer)")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "with --renew, also renew a certificate that has expired, is from a retired CA, or is in system:masters and from an older CA")
	c.AddCommand(kubeconfigListCommand(), revokeUserCommand(f), revokeAdminCommand(f))
	return c
}

// splitGroups splits comma-separated lists. A value with an equals sign is an LDAP distinguished name and is not split.
func splitGroups(given []string) (groups []string) {
	for _, g := range given {
		if strings.Contains(g, "=") {
			groups = append(groups, g)
			continue
		}
		for _, name := range strings.Split(g, ",") {
			groups = append(groups, strings.TrimSpace(name))
		}
	}
	return groups
}

// writeKubeconfig creates the file at path. It fails if the file exists or its directory does not.
func writeKubeconfig(path string, k []byte) error {
	if err := checkNewFile(path); err != nil {
		return err
	}
	return atomicfile.Write(path, bytes.NewReader(k), 0o600)
}

func checkNewFile(path string) error {
	if _, err := os.Lstat(path); err == nil {
		return fmt.Errorf("%s exists, and could hold other clusters too: name another file, or renew the certificates in it with --renew", path)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if dir := filepath.Dir(path); !isDirectory(dir) {
		return fmt.Errorf("write %s: there is no directory %s", path, dir)
	}
	return nil
}

func isDirectory(path string) bool {
	i, err := os.Stat(path)
	return err == nil && i.IsDir()
}

func renewKubeconfig(c *cobra.Command, p *kubeconfig.Peer, path string, confirmed bool) (err error) {
	var renewal kubeconfig.Renewal
	if abs, absErr := filepath.Abs(path); absErr == nil && abs == peer.AdminKubeconfig {
		renewal.Changed, err = p.RefreshAdmin(path, time.Now())
	} else {
		renewal, err = p.RenewUserFile(path, time.Now(), confirmed)
	}
	if err != nil || !renewal.Changed {
		return err
	}
	report := "certificates in " + path + " renewed\n"
	for _, identity := range renewal.Issued {
		report += "  " + identity.String() + "\n"
	}
	_, err = fmt.Fprint(c.OutOrStdout(), report)
	return err
}

// adminKubeconfigWarning returns an error if the admin kubeconfig, which a timer should renew, expires within 30 days.
func adminKubeconfigWarning(now time.Time) error {
	b, err := inputlimit.File.ReadFile(peer.AdminKubeconfig)
	if err != nil {
		return nil //nolint:nilerr // the operator removed the file, or this user cannot read it
	}
	expiry, err := kubeconfig.Ends(b)
	if err != nil || expiry.IsZero() || expiry.Sub(now) > 30*24*time.Hour {
		return nil //nolint:nilerr // the operator may have replaced the file
	}
	return fmt.Errorf("the certificate in %s expires on %s and was not renewed: see `journalctl -u controld-kubeconfig`, or run `controld kubeconfig --renew %s`", peer.AdminKubeconfig, expiry.Format(time.DateOnly), peer.AdminKubeconfig)
}

// parseLifetime reads a duration that may be given in days.
func parseLifetime(s string) (time.Duration, error) {
	s = strings.ToLower(strings.TrimSpace(s))
	if days, ok := strings.CutSuffix(s, "d"); ok {
		if n, err := strconv.Atoi(strings.TrimSpace(days)); err == nil && n > 0 && n <= 36500 {
			return time.Duration(n) * 24 * time.Hour, nil
		}
	} else if d, err := time.ParseDuration(s); err == nil && d > 0 {
		return d, nil
	}
	return 0, fmt.Errorf("%q is not a valid duration: use a value such as 90d or 12h", s)
}
