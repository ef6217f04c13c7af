package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/features/disks/trashapi"
	"github.com/tripod-cluster/tripod/features/restore"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func volumeCommand() *cobra.Command {
	c := &cobra.Command{Use: "volume", Short: "List, undelete and erase deleted volumes", Example: "  controld volume trash"}
	c.AddCommand(volumeTrashCommand(), volumeUndeleteCommand(), volumeEraseCommand())
	return c
}

func volumeTrashCommand() *cobra.Command {
	var namespace string
	c := cli.Reporting(&cobra.Command{
		Use:   "trash",
		Short: "List the deleted volumes that can be brought back",
		Long: `List the deleted volumes on the nodes and on Ceph, oldest first. A volume stays
in the trash for 72 hours, unless its space is needed earlier.

The exit code is 2 if the trash of a node or of Ceph cannot be read.`,
		Example: "  controld volume trash -n shop",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if c.Flags().Changed("namespace") {
				if err := restore.CheckName(namespace); err != nil {
					return err
				}
			}
			listing, err := listTrash(c.Context(), namespace)
			if err != nil {
				return err
			}
			if err := cli.Print(c, listing, func(w io.Writer) error { return printTrash(w, listing.Volumes, time.Now()) }); err != nil {
				return err
			}
			if len(listing.Unread) > 0 {
				return cli.Exit(cli.ExitDegraded, fmt.Errorf("the list may be incomplete: %s", describeUnread(listing)))
			}
			return nil
		},
	})
	c.Flags().StringVarP(&namespace, "namespace", "n", "", "list only the volumes of this namespace")
	return c
}

func listTrash(ctx context.Context, namespace string) (trashapi.Listing, error) {
	return hostapi.Call(ctx, admin, trashapi.ListRoute, trashapi.Query{Namespace: namespace})
}

func printTrash(w io.Writer, volumes []trashapi.Volume, now time.Time) error {
	if len(volumes) == 0 {
		_, err := fmt.Fprintln(w, "No deleted volumes were found.")
		return err
	}
	t := cli.NewTable(w, "NAMESPACE", "PVC", "VOLUME", "SIZE", "LOCATION", "DELETED")
	for _, v := range volumes {
		namespace, claim, _ := strings.Cut(health.Printable(v.Claim), "/")
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s ago\n",
			namespace, claim, v.Name(), disks.Bytes(v.Size), v.Location, duration.HumanDuration(max(now.Sub(v.Deleted), 0)))
	}
	return t.Flush()
}

// describeUnread names the first few locations whose trash could not be read.
func describeUnread(listing trashapi.Listing) string {
	const shown = 5
	var reasons []string
	for _, location := range slices.Sorted(maps.Keys(listing.Unread)) {
		if len(reasons) == shown {
			reasons = append(reasons, fmt.Sprintf("and %d more", len(listing.Unread)-shown))
			break
		}
		reasons = append(reasons, fmt.Sprintf("the trash of %s cannot be read (%s)", location, listing.Unread[location]))
	}
	return strings.Join(reasons, "; ")
}

// findTrashed returns the one volume that matches. what describes it in an error.
func findTrashed(listing trashapi.Listing, what string, matches func(trashapi.Volume) bool) (trashapi.Volume, error) {
	found := slices.DeleteFunc(slices.Clone(listing.Volumes), func(v trashapi.Volume) bool { return !matches(v) })
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		var choices strings.Builder
		for _, v := range found {
			fmt.Fprintf(&choices, "\n  %s (%s, deleted at %s)", v.ID(), disks.Bytes(v.Size), v.Deleted.UTC().Format("2006-01-02 15:04:05Z"))
		}
		return trashapi.Volume{}, &ambiguousVolumeError{what: what, choices: choices.String()}
	case len(listing.Unread) > 0:
		return trashapi.Volume{}, fmt.Errorf("no %s was found, but %s", what, describeUnread(listing))
	}
	return trashapi.Volume{}, fmt.Errorf("the trash has no %s: see `controld volume trash`, and `controld backup list` for older data", what)
}

type ambiguousVolumeError struct{ what, choices string }

func (e *ambiguousVolumeError) Error() string {
	return fmt.Sprintf("the trash has more than one %s. Name one of these:%s", e.what, e.choices)
}

func findTrashedByName(listing trashapi.Listing, name string) (trashapi.Volume, error) {
	return findTrashed(listing, fmt.Sprintf("volume %q", name), func(v trashapi.Volume) bool { return v.Name() == name || v.ID() == name })
}

var completeTrashedVolumes = cli.Names(func(ctx context.Context) ([]trashapi.Volume, error) {
	listing, err := listTrash(ctx, "")
	return listing.Volumes, err
}, trashapi.Volume.Name)

// erasedVolumes is the result of `controld volume erase`.
type erasedVolumes struct {
	Erased []trashapi.Volume `json:"erased"`
}

func volumeEraseCommand() *cobra.Command {
	var all bool
	c := cli.Disruptive(&cobra.Command{
		Use:   "erase VOLUME...",
		Short: "Erase deleted volumes permanently",
		Long: `Erase volumes in the trash now. You need not do that to make room for new
volumes, because the space of the trash counts as free.

With --all, the exit code is 2 if the trash of a node or of Ceph cannot be read.`,
		Example:           "  controld volume erase --all --yes",
		ValidArgsFunction: completeTrashedVolumes,
		Args:              cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, names []string) error {
			if all == (len(names) > 0) {
				return errors.New("name the volumes as `controld volume trash` shows them, or pass --all")
			}
			listing, err := listTrash(c.Context(), "")
			if err != nil {
				return err
			}
			selected := listing.Volumes
			if !all {
				selected = nil
			}
			for _, name := range names {
				v, err := findTrashedByName(listing, name)
				if err != nil {
					return err
				}
				selected = append(selected, v)
			}
			if err := eraseVolumes(c, selected); err != nil {
				return err
			}
			if all && len(listing.Unread) > 0 {
				return cli.Exit(cli.ExitDegraded, fmt.Errorf("further volumes may be left: %s", describeUnread(listing)))
			}
			return nil
		},
	})
	c.Flags().BoolVar(&all, "all", false, "erase every volume in the trash")
	cli.AddOutputFlag(c)
	return c
}

func eraseVolumes(c *cobra.Command, volumes []trashapi.Volume) error {
	plan := cli.Plan{
		Effects: fmt.Sprintf("This erases the data of %s permanently.", cli.Plural(len(volumes), "deleted volume")),
		Preview: func(io.Writer) error {
			return cli.PrintPreview(c, erasedVolumes{volumes}, func(w io.Writer) error { return printTrash(w, volumes, time.Now()) })
		},
		Unattended: cli.Refuse("nothing was changed: add --yes to erase the volumes"),
	}
	if proceed, err := cli.Confirm(c, plan); !proceed {
		return err
	}
	result := erasedVolumes{Erased: []trashapi.Volume{}}
	var failures []error
	for _, v := range volumes {
		if _, err := hostapi.Call(c.Context(), admin, trashapi.EraseRoute, v); err != nil {
			failures = append(failures, fmt.Errorf("erase volume %s: %w", v.Name(), err))
			continue
		}
		result.Erased = append(result.Erased, v)
	}
	printErr := cli.Print(c, result, cli.Text("Erased %s.\n", cli.Plural(len(result.Erased), "volume")))
	return errors.Join(append(failures, printErr)...)
}
