package replacement

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/tripod-cluster/tripod/api/disks"
)

// WriteInventory prints what the lost host held, and what becomes of each item.
func (r Replacement) WriteInventory(w io.Writer, now time.Time) error {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	row := func(item, format string, args ...any) {
		_, _ = fmt.Fprintf(table, "  %s\t%s\n", item, fmt.Sprintf(format, args...))
	} // Flush reports errors.
	text.WriteString(r.Name + " held:\n")
	if r.Peer != nil {
		row("Peer", "%s joins in place of member %s", r.NewName, r.Peer.ID)
	}
	if r.Node != nil {
		var taints []string
		for _, taint := range r.Node.Taints {
			taints = append(taints, taint.ToString())
		}
		if r.Node.UID == "" {
			row("Node", "it was deleted, so its labels and taints are not known")
		} else {
			row("Node", "%s gets its labels (%s) and taints (%s)", r.NewName, cmp.Or(labels.Set(r.Node.Labels).String(), "none"), cmp.Or(strings.Join(taints, ","), "none"))
		}
	}
	if r.Ceph.Monitor {
		row("Ceph monitor", "%s gets a monitor, a manager and a metadata server", r.NewName)
	}
	for _, osd := range r.Ceph.OSDs {
		row(strings.TrimSpace(fmt.Sprintf("Ceph OSD %d %s", osd.ID, osd.Device)), "%s", r.describeOSD(osd))
	}
	for _, v := range r.Volumes {
		row("PVC "+v.Key(), "%s in pool %s; %s", disks.Bytes(v.Bytes), v.Pool, v.describe(now))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	for _, note := range r.Notes {
		text.WriteString("\n" + note + "\n")
	}
	_, err := io.WriteString(w, text.String()+"\n")
	return err
}

func (r Replacement) describeOSD(osd OSD) string {
	var devices []string
	for _, disk := range r.Ceph.NewDisks {
		if disk.Replaces == "" || disk.Replaces == osd.UUID {
			devices = append(devices, disk.Device)
		}
	}
	if len(devices) == 0 {
		return "its device is not known: name a new disk with --disk"
	}
	return fmt.Sprintf("it is replaced by %s on %s, which must be empty", strings.Join(devices, " and "), r.NewName)
}

func (v Volume) describe(now time.Time) string {
	switch {
	case v.Result != "":
		return v.Result
	case v.Set == "":
		return "NO BACKUP: " + v.NoBackup
	}
	return fmt.Sprintf("its backup in set %s is %s old", v.Set, duration.HumanDuration(now.Sub(v.Captured)))
}

// Effects is the text that the operator confirms.
func (r Replacement) Effects() string {
	text := fmt.Sprintf("This removes the lost host %s permanently, and lets %s take over when it joins.", r.Name, r.NewName)
	if len(r.Ceph.NewDisks) > 0 {
		text += " Ceph will use all of the named disks."
	}
	if slices.ContainsFunc(r.Volumes, func(v Volume) bool { return v.Set != "" }) {
		text += " The volumes that the new host lacks are restored, without what was written after their backups."
	}
	if slices.ContainsFunc(r.Volumes, func(v Volume) bool { return v.Set == "" && v.Result == "" }) {
		text += " A volume without a backup is left for you to decide."
	}
	return text
}

// InstallCommand returns the command that installs the packages. aptSetup is empty if the peers have none.
func (r Replacement) InstallCommand(aptSetup string) string {
	install := "apt-get install -y " + strings.Join(r.Packages, " ")
	if aptSetup == "" {
		return install
	}
	return aptSetup + " && " + install
}

// WriteProgress prints the commands for the new host, and the steps that remain.
func (r Replacement) WriteProgress(w io.Writer, commands []string) error {
	var text strings.Builder
	if len(commands) > 0 {
		text.WriteString("Give the new host the host name " + r.NewName + ", and run these commands on it within 24 hours:\n\n  ")
		text.WriteString(strings.Join(commands, "\n\n  ") + "\n\n" + r.storageAdvice())
	}
	switch {
	case r.Progress.Cancelled && r.IsFinished():
		text.WriteString("The replacement was cancelled.\n")
	case r.IsFinished():
		text.WriteString("The replacement that began at " + r.Started.Local().Format("2006-01-02 15:04") + " has finished.\n")
	default:
		text.WriteString("These steps remain. Run this command again to see their progress.\n")
		for _, step := range r.Steps() {
			text.WriteString("  " + string(step.State) + ": " + step.Text + "\n")
		}
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// storageAdvice says which storage pools the new node needs.
func (r Replacement) storageAdvice() string {
	if r.Progress.NodeJoined {
		return ""
	}
	if r.StorageConfig != "" {
		return "Before `noded join`, prepare the storage pools of the old host, and add them to /etc/noded/noded.yaml:\n\n    " +
			strings.ReplaceAll(strings.TrimSpace(r.StorageConfig), "\n", "\n    ") + "\n\n"
	}
	var pools []string
	for _, v := range r.Volumes {
		if v.Pool != disks.DefaultPool && !slices.Contains(pools, v.Pool) {
			pools = append(pools, v.Pool)
		}
	}
	if len(pools) == 0 {
		return ""
	}
	return "Before `noded join`, add these storage pools to /etc/noded/noded.yaml: " + strings.Join(pools, ", ") + ".\n\n"
}
