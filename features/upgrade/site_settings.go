package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/features/supply/apt"
)

// SiteSettings is the Coordinator's access to the settings that have one value for the site.
type SiteSettings interface {
	// CompareFiles returns the keys on which the peers' own files differ now. It ignores what it cannot read.
	CompareFiles(context.Context) []siteconfig.Disagreement
	// Site returns the stored settings, which are empty until the site has adopted the peers' files.
	Site() (siteconfig.Site, error)
	// NotInFiles returns siteconfig.Report.NotInFile by peer name.
	NotInFiles() (map[string][]string, error)
	// PeerFiles returns the peers' controld.yaml as it is on their disks, by peer name. It leaves out what it cannot read.
	PeerFiles(context.Context) map[string]PeerFile
}

// PeerFile is what a rollback needs to know about a controld.yaml.
type PeerFile struct {
	// Keys has the top-level keys as they are written, including those without a value.
	Keys []string
	// BackupKeep is the value with which 0.2.0 would run.
	BackupKeep int
}

// keysAfterFloor has the keys of controld.yaml that 0.2.0 lacks. It does not start with a file that has one of them.
var keysAfterFloor = []string{"ldap", "notifyMail", "notifyWebhook", "notifySyslog", "backupKeepDaily", "backupKeepWeekly", "backupKeepMonthly"}

// nodeKeysAfterFloor has those of noded.yaml. On each node, packaging/deb/check-downgrade refuses 0.2.0 if the file has one.
var nodeKeysAfterFloor = []string{
	"containerLogSyslog",
	"containerLogSyslogCA",
	"cpuCFSQuota",
	"cpuCFSQuotaPeriod",
	"crashLoopBackOff",
	"defaultPodSysctls",
	"enableSystemLogQuery",
	"endedContainerLogMaxAge",
	"endedContainerLogMaxSize",
	"imageGCHighThresholdPercent",
	"imageGCLowThresholdPercent",
	"imageMaximumGCAge",
	"ociRuntime",
}

func isKeyAfterFloor(key string) bool {
	return slices.ContainsFunc(keysAfterFloor, func(later string) bool { return strings.EqualFold(later, key) })
}

// lastReleaseWithoutSiteSettings is the package version of the last published commit of 0.2.0.
const lastReleaseWithoutSiteSettings = "0.2.0+git20270104222146"

// readsOnlyOwnFile reports whether a daemon of that package version ignores the settings in the store.
func readsOnlyOwnFile(packageVersion string) bool {
	return packageVersion != "" && apt.Compare(strings.TrimSuffix(packageVersion, fipsSuffix), lastReleaseWithoutSiteSettings) <= 0
}

// awaitsAdoption reports whether a peer has yet to offer its file to the site.
func awaitsAdoption(members []Member) bool {
	return slices.ContainsFunc(members, func(m Member) bool { return m.Role == Peer && readsOnlyOwnFile(m.Package) })
}

const makeFilesEqual = "give the peers the same values in controld.yaml and the same contents in the files that it names, " +
	"run `systemctl reload controld` on each peer that you have changed, and then `controld upgrade`"

func describeDisagreement(d siteconfig.Disagreement) string { return "the peers differ: " + d.String() }

// checkSettings fails for each key on which the peers differ. It does not hold back the operating system's updates.
func (k *Coordinator) checkSettings(ctx context.Context, p Plan, members []Member) (problems health.Report, err error) {
	if k.Settings == nil || p.System {
		return nil, nil
	}
	site, err := k.Settings.Site()
	if err != nil {
		return nil, fmt.Errorf("read the site's settings: %w", err)
	}
	disagreements, fix := site.Disagreements, "set the key in a site file, and run `controld config apply FILE`"
	if awaitsAdoption(members) {
		disagreements, fix = k.Settings.CompareFiles(ctx), makeFilesEqual
	}
	for _, d := range disagreements {
		problems = append(problems, health.CheckSiteSettings.Fail(describeDisagreement(d), fix))
	}
	return problems, nil
}

// StoreOwnReport is StoreReport for the peer that runs this Coordinator. It reports an installation as failed if the
// peers' files differ.
//
// A leader of 0.2.0 runs no code of this version in its preflight check, so this is the first chance to stop its upgrade.
// It does not go on without the report, and it repeats the task when the operator resumes, which compares the files again.
func (k *Coordinator) StoreOwnReport(ctx context.Context, self Host, r upkeepapi.Report) error {
	if k.Settings == nil || r.Order == "" || r.Failed != "" {
		return k.StoreReport(ctx, self, r)
	}
	mustCompare, err := k.mustCompareFiles(ctx, self, r.Order)
	if err != nil {
		return err
	}
	if mustCompare {
		r.Failed = describeStop(k.Settings.CompareFiles(ctx))
	}
	return k.StoreReport(ctx, self, r)
}

// mustCompareFiles reports whether an upgrade waits for this peer's installation while another peer still has 0.2.0.
// After the last peer, the site adopts the files and reports their differences itself.
func (k *Coordinator) mustCompareFiles(ctx context.Context, self Host, taskID string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if err := k.Records.ReadIndex(ctx); err != nil { // This peer has just started, so its copy of the plan may be old.
		return false, fmt.Errorf("%w: %w", errStoreUnavailable, err)
	}
	p, err := k.Plan()
	if err != nil || !p.Runs() || p.Back || p.System || p.Stage != Install || p.taskID() != taskID {
		return false, err
	}
	members, _, err := k.membersAndReports(ctx)
	return awaitsAdoption(slices.DeleteFunc(members, func(m Member) bool { return m.Name == self.Name })), err
}

// describeStop returns "" if there is no disagreement.
func describeStop(disagreements []siteconfig.Disagreement) string {
	if len(disagreements) == 0 {
		return ""
	}
	lines := make([]string, len(disagreements))
	for i, d := range disagreements {
		lines[i] = describeDisagreement(d)
	}
	return strings.Join(lines, "\n  ") + "\n  This peer has the new version, in which such a setting has one value for the site. " +
		"Each peer still uses its own file.\n  To continue, " + makeFilesEqual + "."
}

// refuseUnsafeRollback returns an error if the rest of a rollback would drop settings that only the store has, leave a
// peer with a file that 0.2.0 rejects, or cost backup sets. A peer that does not answer is checked again when its turn comes.
func (k *Coordinator) refuseUnsafeRollback(ctx context.Context, p Plan) error {
	if p.Then == "back" {
		p = p.rollbackPlan()
	}
	if k.Settings == nil || !p.Back || !p.Runs() || p.System || p.Then == "pause" {
		return nil
	}
	// A peer that has 0.2.0 again, as after a failed installation, loses nothing more and no longer updates its report.
	remaining := slices.DeleteFunc(slices.Clone(p.Hosts[p.At:]), func(h Host) bool {
		return p.skipsHost(h) || !readsOnlyOwnFile(h.Before[h.Role.daemonName()]) || readsOnlyOwnFile(k.Installed(h))
	})
	if len(remaining) == 0 {
		return nil
	}
	losses, err := k.describeLosses(remaining)
	if err != nil {
		return fmt.Errorf("cannot check which settings a rollback would lose: %w", err)
	}
	files := k.filesOf(ctx, remaining)
	lostSets, err := k.describeLostSets(files)
	if err != nil {
		return fmt.Errorf("cannot check which backup sets a rollback would lose: %w", err)
	}
	return errors.Join(
		rollbackRefusal("reads only each host's own file, and would lose settings", losses),
		rollbackRefusal("would not start with keys that it does not know", describeUnknownKeys(files)),
		rollbackRefusal("keeps only the newest backupKeep sets, and would delete these backup sets", lostSets),
	)
}

// rollbackRefusal returns nil if there are no lines.
func rollbackRefusal(reason string, lines []string) error {
	if len(lines) == 0 {
		return nil
	}
	return fmt.Errorf("cannot roll back: 0.2.0 %s:\n  %s", reason, strings.Join(lines, "\n  "))
}

// filesOf returns the files of the peers among hosts.
func (k *Coordinator) filesOf(ctx context.Context, hosts []Host) map[string]PeerFile {
	all, files := k.Settings.PeerFiles(ctx), map[string]PeerFile{}
	for _, h := range hosts {
		if file, wasRead := all[h.Name]; wasRead && h.Role == Peer {
			files[h.Name] = file
		}
	}
	return files
}

func describeUnknownKeys(files map[string]PeerFile) (lines []string) {
	for name, file := range files {
		if keys := slices.DeleteFunc(slices.Clone(file.Keys), func(key string) bool { return !isKeyAfterFloor(key) }); len(keys) > 0 {
			lines = append(lines, fmt.Sprintf("controld.yaml on %s has %s", name, strings.Join(keys, ", ")))
		}
	}
	if slices.Sort(lines); len(lines) > 0 {
		lines = append(lines, "Remove those lines. The store keeps their values for the next upgrade.")
	}
	return lines
}

// describeLosses lists what the hosts would lose with 0.2.0, followed by the steps that prevent it.
func (k *Coordinator) describeLosses(hosts []Host) (lines []string, _ error) {
	notInFiles, err := k.Settings.NotInFiles()
	if err != nil {
		return nil, err
	}
	site, err := k.Settings.Site()
	if err != nil {
		return nil, err
	}
	for _, h := range hosts {
		if keys := slices.DeleteFunc(slices.Clone(notInFiles[h.Name]), isKeyAfterFloor); h.Role == Peer && len(keys) > 0 {
			lines = append(lines, fmt.Sprintf("controld.yaml on %s lacks the site's value of %s", h.Name, strings.Join(keys, ", ")))
		}
	}
	if slices.Sort(lines); len(lines) > 0 {
		lines = append(lines, "Run `controld config export --dir DIR`, write those values in controld.yaml on these peers, "+
			"copy the files that they name to /etc/controld, and run `systemctl reload controld` there.")
	}
	if len(site.Settings.Only(siteconfig.NodesKey).Changed(nil)) > 0 {
		lines = append(lines, "The section nodes of `controld config export` is only in the store. "+
			"Write its values in each node's noded.yaml, except for the keys that 0.2.0 lacks ("+strings.Join(nodeKeysAfterFloor, ", ")+"). "+
			"Then run `controld config apply` on a file with `nodes: {settings: {}, overrides: []}`.")
	}
	return lines, nil
}

// stopIfSettingsChanged repeats that check when the step from previous to next gives a host its task, because settings
// can change while the earlier hosts are rolled back.
func (k *Coordinator) stopIfSettingsChanged(ctx context.Context, previous, next Plan) Plan {
	issuesTask := next.Stage == Install && !next.Held && (previous.Held || previous.taskID() != next.taskID())
	if !next.Back || !issuesTask {
		return next
	}
	if err := k.refuseUnsafeRollback(ctx, next); err != nil {
		next.Held, next.Stopped = true, []string{err.Error()}
	}
	return next
}
