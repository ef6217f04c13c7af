package main

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/restore"
)

func importCommand() *cobra.Command {
	var kubeconfig, contextName string
	var options restore.ImportOptions
	c := cli.Disruptive(&cobra.Command{
		Use:   "import",
		Short: "Copy namespaces from another Kubernetes cluster",
		Long: "Copy namespaces from a running cluster, with the CRDs and cluster-wide objects\n" +
			"that they need. The old cluster is only read. The dry run reports what is copied\n" +
			"and left out, missing images, storage classes, address pools and DNS zones.\n\n" +
			"Workloads, custom resources, load balancers and webhooks are held until you run\n" +
			"`controld import start`. Repeating the command completes an interrupted import,\n" +
			"and updates a held namespace to the old cluster's current state.",
		Example: "  controld import --kubeconfig old.yaml --dry-run\n  controld import --kubeconfig old.yaml -n shop --storage-class standard=local",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return runImport(c, kubeconfig, contextName, options) },
	})
	c.Flags().StringVar(&kubeconfig, "kubeconfig", "", "kubeconfig file of the old cluster (required)")
	c.Flags().StringVar(&contextName, "context", "", "context in that kubeconfig (default: its current context)")
	c.Flags().StringSliceVarP(&options.Namespaces, "namespace", "n", nil, "copy only this namespace; may be repeated")
	c.Flags().StringSliceVar(&options.Include, "include", nil, "with --namespace: copy only KIND or KIND/NAME; may be repeated")
	c.Flags().StringSliceVar(&options.Exclude, "exclude", nil, "leave out KIND or KIND/NAME; may be repeated")
	c.Flags().StringToStringVar(&options.StorageClasses, "storage-class", nil, "give the PVCs of a class new volumes, as OLD=NEW; may be repeated")
	c.Flags().StringSliceVar(&options.KeepVolumes, "keep-volumes", nil, "copy the PersistentVolumes of this storage class; may be repeated")
	cli.AddOutputFlag(c)
	c.AddCommand(importMountCommand(), importStartCommand())
	return c
}

func runImport(c *cobra.Command, kubeconfig, contextName string, options restore.ImportOptions) error {
	if err := rejectEmptyLists(c, "namespace", "include"); err != nil {
		return err
	}
	if kubeconfig == "" {
		return errors.New("name the old cluster's kubeconfig file with --kubeconfig")
	}
	if len(options.Include) > 0 && len(options.Namespaces) == 0 {
		return errors.New("--include needs --namespace: name the namespace of those objects")
	}
	old, err := connectToOldCluster(kubeconfig, contextName)
	if err != nil {
		return err
	}
	cluster, err := connectAsAdmin()
	if err != nil {
		return err
	}
	supply, err := supplyClient(c.Context())
	if err != nil {
		return err
	}
	images, err := supply.Inventory(c.Context())
	if err != nil {
		return err
	}
	options.HasImage = images.HasImage
	expandPatterns(old.Cluster, options.Include, options.Exclude)
	plan, err := cluster.PlanImport(c.Context(), old, options)
	if err != nil {
		return err
	}
	if proceed, err := confirmImport(c, plan, ""); !proceed {
		return err
	}
	if err := cluster.Import(c.Context(), plan, stepPrinter(c)); err != nil {
		return err
	}
	return reportImport(c, plan)
}

func importStartCommand() *cobra.Command {
	var options restore.StartOptions
	c := cli.Disruptive(&cobra.Command{
		Use:   "start",
		Short: "Start the applications that an import holds",
		Long: "Create the held objects of the imported namespaces. First stop the applications\n" +
			"in the old cluster, repeat the import, and copy their volume data. The command\n" +
			"does not need the old cluster. Repeating it completes an interrupted start.",
		Example: "  controld import start --namespace shop",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := rejectEmptyLists(c, "namespace"); err != nil {
				return err
			}
			cluster, err := connectAsAdmin()
			if err != nil {
				return err
			}
			expandPatterns(cluster, options.Exclude)
			plan, err := cluster.PlanStart(c.Context(), options)
			if err != nil {
				return err
			}
			if err := plan.Check(); err != nil && !cli.DryRun(c) {
				return err
			}
			if proceed, err := confirmImport(c, plan, "Pods and CronJobs start, and Services claim their load balancer addresses."); !proceed {
				return err
			}
			if err := cluster.Start(c.Context(), plan, stepPrinter(c)); err != nil {
				return fmt.Errorf("%w; run the command again to complete the start", err)
			}
			return reportImport(c, plan)
		},
	})
	c.Flags().StringSliceVarP(&options.Namespaces, "namespace", "n", nil, "start only this namespace; may be repeated")
	c.Flags().StringSliceVar(&options.Exclude, "exclude", nil, "discard the held KIND or KIND/NAME; may be repeated")
	c.Flags().BoolVar(&options.EmptyVolumes, "empty-volumes", false, "start although some volumes were never mounted to copy their data")
	c.Flags().BoolVar(&options.SkipFinalImport, "skip-final-import", false, "start although the old application was running during the last import")
	c.Flags().BoolVar(&options.NoWait, "no-wait", false, "register webhooks and APIServices before their pods are ready")
	cli.AddOutputFlag(c)
	return c
}

func importMountCommand() *cobra.Command {
	c := cli.Changing(&cobra.Command{
		Use:   "mount NAMESPACE/PVC NODE",
		Short: "Mount an imported volume so that you can copy its data",
		Long: "Create the volume of a held PVC on a node, and keep it mounted there until\n" +
			"`controld import start`. The command prints the name of the PersistentVolume,\n" +
			"which is part of the mount point that findmnt shows on that node.",
		Example:           "  controld import mount shop/data-db-0 server3",
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: cli.Values(),
		RunE: func(c *cobra.Command, args []string) error {
			namespace, claim, _ := strings.Cut(args[0], "/")
			if namespace == "" || claim == "" {
				return fmt.Errorf("%q does not name a PVC: use NAMESPACE/PVC", args[0])
			}
			cluster, err := connectAsAdmin()
			if err != nil {
				return err
			}
			volume, err := cluster.MountVolume(c.Context(), namespace, claim, args[1])
			if err != nil {
				return err
			}
			return cli.Print(c, map[string]string{"volume": volume}, cli.Text("%s\n", volume))
		},
	})
	cli.AddOutputFlag(c)
	return c
}

type printablePlan interface {
	Print(io.Writer) error
	Warnings() int
}

func confirmImport(c *cobra.Command, plan printablePlan, effects string) (bool, error) {
	return cli.Confirm(c, cli.Plan{
		Effects: effects,
		Preview: func(io.Writer) error { return cli.PrintPreview(c, plan, plan.Print) },
		Unattended: func() error {
			if err := cli.Print(c, plan, plan.Print); err != nil {
				return err
			}
			return errors.New("nothing was changed: add --yes to proceed")
		},
	})
}

func reportImport(c *cobra.Command, plan printablePlan) error {
	warnings := plan.Warnings()
	if err := cli.Print(c, plan, plan.Print); err != nil || warnings == 0 {
		return err
	}
	return cli.Exit(cli.ExitDegraded, fmt.Errorf("the command completed with %s", cli.Plural(warnings, "warning")))
}
