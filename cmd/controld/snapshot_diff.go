package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"

	"filippo.io/age"
	"github.com/spf13/cobra"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/membership/enroll"
	"github.com/tripod-cluster/tripod/features/restore"
	restorepeer "github.com/tripod-cluster/tripod/features/restore/peer"
	"github.com/tripod-cluster/tripod/features/security/peer/snapshotkeys"
	"github.com/tripod-cluster/tripod/internal/kube/kubeconfigfile"
)

func snapshotDiffCommand(f *flags) *cobra.Command {
	source := namespaceSource{allowUnauthenticated: true} // The command changes nothing.
	c := cli.Reporting(&cobra.Command{
		Use:   "diff SNAPSHOT",
		Short: "Show what has changed in a namespace since a snapshot",
		Long: "List the objects of a namespace that were deleted, changed or added since the\n" +
			"snapshot, with the changed fields. Status, generated objects such as the pods of\n" +
			"a Deployment, and the values of Secrets are not shown. The command changes\n" +
			"nothing, and exits 0 whether or not there are differences.\n\n" +
			whichSnapshot,
		Example:           "  controld snapshot diff /mnt/backup/cluster.db --namespace shop",
		ValidArgsFunction: f.completeSnapshots,
		Args:              cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if !c.Flags().Changed("namespace") {
				return source.withSnapshot(c, f, args[0], func(s restore.Source) error { return printChangedNamespaces(c, s) })
			}
			_, saved, live, err := source.load(c, f, args[0])
			if err != nil {
				return err
			}
			differences := restore.Compare(saved, live)
			return cli.Print(c, differences, func(w io.Writer) error {
				restore.PrintDifferences(w, differences)
				return nil
			})
		},
	})
	c.Flags().StringVarP(&source.namespace, "namespace", "n", "", "namespace to compare; without it, the changed namespaces are listed")
	c.Flags().StringVar(&source.keyFile, "recovery-key", "", "file with the recovery key, or - for standard input; needed if this peer's keys cannot decrypt the snapshot or its Secrets")
	c.Flags().BoolVar(&source.discardSecrets, "discard-unreadable-secrets", false, "ignore the snapshot's Secrets whose encryption key is lost")
	c.Flags().BoolVar(&source.skipHashCheck, "skip-hash-check", false, "accept a snapshot whose checksum is missing or wrong")
	return c
}

// namespaceSource holds the flags that select a namespace in a snapshot and decrypt it.
type namespaceSource struct {
	namespace, keyFile            string
	skipHashCheck, discardSecrets bool
	allowUnauthenticated          bool
	// isFromBackupSet marks a plain file that the repository of a backup set has authenticated.
	isFromBackupSet bool
}

// load reads the namespace from the snapshot and from the cluster, as the administrator.
func (s namespaceSource) load(c *cobra.Command, f *flags, snapshot string) (cluster *restore.Cluster, saved, live *restore.State, err error) {
	if err := restore.CheckName(s.namespace); err != nil {
		return nil, nil, nil, err
	}
	err = s.withSnapshot(c, f, snapshot, func(source restore.Source) (err error) {
		saved, err = restore.ReadSnapshot(c.Context(), source, s.namespace)
		return err
	})
	if err != nil {
		return nil, nil, nil, err
	}
	cluster, err = connectAsAdmin()
	if err != nil {
		return nil, nil, nil, err
	}
	live, err = cluster.Read(c.Context(), saved)
	if err != nil {
		return nil, nil, nil, err
	}
	return cluster, saved, live, nil
}

// adminKubeconfigPath is a variable for tests.
var adminKubeconfigPath = peer.AdminKubeconfig

func connectAsAdmin() (*restore.Cluster, error) {
	config, err := adminRESTConfig()
	if err != nil {
		return nil, err
	}
	cluster, err := restore.Connect(config)
	if err != nil {
		return nil, err
	}
	cluster.Admission, cluster.ShowProgress = restorepeer.Admission{}, cli.Watch(os.Stderr, 0).Show
	return cluster, nil
}

func adminRESTConfig() (*rest.Config, error) {
	config, err := kubeconfigfile.RESTConfig(adminKubeconfigPath)
	if err != nil {
		return nil, fmt.Errorf("read the admin kubeconfig: %w: run this as root on a peer", err)
	}
	config.Proxy = http.ProxyURL(nil) // A proxy in the shell's environment is not for the cluster's own API.
	return config, nil
}

func printChangedNamespaces(c *cobra.Command, source restore.Source) error {
	cluster, err := connectAsAdmin()
	if err != nil {
		return err
	}
	summaries, err := cluster.Summarize(c.Context(), source)
	if err != nil {
		return err
	}
	return cli.Print(c, summaries, func(w io.Writer) error { restore.PrintSummaries(w, summaries); return nil })
}

// withSnapshot fetches a snapshot, and keeps it and its keys available while use runs.
func (s namespaceSource) withSnapshot(c *cobra.Command, f *flags, snapshot string, use func(restore.Source) error) error {
	cfg, err := f.load()
	if err != nil {
		return err
	}
	var key age.Identity
	text, err := enroll.ReadRecoveryKey(c.InOrStdin(), s.keyFile)
	if err == nil && text != "" {
		key, err = seal.ParseRecoveryKey(text)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel() // stops the KMS plugin clients
	path, done, err := fetch(ctx, cfg, snapshot)
	if err != nil {
		return err
	}
	defer done()
	source := restore.Source{
		Path: path, SkipHashCheck: s.skipHashCheck, DiscardSecrets: s.discardSecrets, DocumentKey: seal.Key,
		NewDecrypt: func(document []byte) restore.Decrypt {
			return snapshotkeys.Decrypter(ctx, cfg, document, key)
		},
	}
	if !s.isFromBackupSet {
		source.Unwrap = snapshotKeys(c, cfg, text, s.allowUnauthenticated).Unwrap
	}
	return use(source)
}
