package peer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// maxFormerPeers is how many removed peers' baselines the record keeps, so that their files, put back for a restore, are no edits.
const maxFormerPeers = 8

// Reload reads controld.yaml again, and makes its edits the site's values. What cannot be stored now is stored later.
// It also fails for a file that exists but may not be read, because that could hold a new credential.
func (m *Manager) Reload(ctx context.Context) error {
	if err := m.reload(ctx); err != nil {
		return err
	}
	return checkPermissions(m.resolve().lines)
}

func checkPermissions(lines siteconfig.Lines) error {
	forbidden := maps.Clone(lines)
	maps.DeleteFunc(forbidden, func(_ string, line siteconfig.Line) bool { return !errors.Is(line.Err, fs.ErrPermission) })
	if err := lineErrors(forbidden); err != nil {
		return fmt.Errorf("the site keeps its earlier copy of a file: %w; let the user controld read the file, or delete it", err)
	}
	return nil
}

func (m *Manager) reload(ctx context.Context) error {
	if m.path == "" {
		return nil
	}
	file, err := siteconfig.ReadHostFile(m.path)
	if err != nil {
		return err
	}
	file.Config.StateDir = m.config.StateDir
	if err := m.takeFile(file); err != nil {
		return err
	}
	defer m.wakeUp()
	if err := m.apply(); err != nil {
		return err
	}
	if !m.isSettled() || !m.deps.Ready() {
		if len(m.resolve().Edits) == 0 {
			return nil
		}
		return errors.New("the site does not have the edits in controld.yaml yet, because this peer does not serve: they follow when it does; see `controld status`")
	}
	if err := m.storeEdits(ctx); err != nil && !errors.Is(err, errNoRecord) {
		return fmt.Errorf("the site does not have the edits in controld.yaml yet: %w", err)
	}
	return nil
}

// ReloadIfEdited is Reload if controld.yaml, or a file that it names, has changed since it was read.
func (m *Manager) ReloadIfEdited(ctx context.Context) error {
	if m.path == "" {
		return nil
	}
	file, err := siteconfig.ReadHostFile(m.path)
	if err != nil {
		return err
	}
	file.Config.StateDir = m.config.StateDir
	if haveSameSettings(file.Lines(), m.resolve().lines) {
		return nil
	}
	return m.reload(ctx)
}

func haveSameSettings(a, b siteconfig.Lines) bool {
	return maps.EqualFunc(a, b, func(a, b siteconfig.Line) bool { return a.Setting.Equal(b.Setting) })
}

// takeFile replaces this peer's lines, unless their edits are wrong.
func (m *Manager) takeFile(file siteconfig.HostFile) error {
	lines, before := file.Lines(), m.resolve()
	after := before.state.Resolve(m.id.ID, lines)
	if err := errors.Join(lineErrors(after.Edits), m.check(before.Stored, after.Wanted)); err != nil {
		return err
	}
	if changed := before.Wanted.Changed(after.Wanted); len(changed) > 0 {
		if err := m.withInstalled(after.Wanted.Only(changed...), m.deps.CheckIgnored); err != nil {
			return err
		}
	}
	for key := range before.lines {
		if _, isKept := lines[key]; !isKept && after.Wanted[key].Value != nil {
			m.log.Warn("a key that was removed from controld.yaml keeps the site's value; write its default to reset it", "key", key)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.file, m.lines, m.reloaded = file, lines, true
	return nil
}

// shareable divides lines into those that the site can take, and those with the reason why it cannot.
func (m *Manager) shareable(lines siteconfig.Lines) (shared, withheld siteconfig.Lines) {
	shared, withheld = siteconfig.Lines{}, siteconfig.Lines{}
	for key, line := range lines {
		if line.Err = errors.Join(line.Err, m.checkSecrets(key, line.Setting)); line.Err != nil {
			withheld[key] = line
		} else {
			shared[key] = line
		}
	}
	return shared, withheld
}

func (m *Manager) checkSecrets(key string, setting siteconfig.Setting) error {
	if setting.HasSecrets() && !m.deps.Encrypts() {
		return fmt.Errorf("%s: its credentials stay in each peer's own files, because this cluster's store and snapshots are not encrypted: run `controld harden`", key)
	}
	return nil
}

func lineErrors(lines siteconfig.Lines) (err error) {
	for _, key := range slices.Sorted(maps.Keys(lines)) {
		err = errors.Join(err, lines[key].Err)
	}
	return err
}

// rereadFiles follows the files that take effect without a reload. A file that is wrong, or half written, is left out.
func (m *Manager) rereadFiles() {
	m.mu.Lock()
	file, before := m.file, m.resolveLocked()
	m.mu.Unlock()
	lines := before.lines.WithReloadedFiles(file.Lines())
	if haveSameSettings(lines, before.lines) {
		return
	}
	if m.check(before.Stored, before.state.Resolve(m.id.ID, lines).Wanted) != nil {
		return // The status warns that the next start would fail.
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if maps.Equal(m.lines.Baseline(), before.lines.Baseline()) { // A reload may have come in between.
		m.lines, m.reloaded = lines, true
	}
}

// storeEdits brings the record in line with this peer's file, and with the result of its trial.
func (m *Manager) storeEdits(ctx context.Context) error {
	m.editing.Lock()
	defer m.editing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	err := records.Retry(func() error { return m.tryToStoreEdits(ctx) })
	refreshErr := m.refresh()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.editErr = err; errors.Is(err, errNoRecord) {
		m.editErr = nil
	}
	return errors.Join(err, refreshErr)
}

func (m *Manager) tryToStoreEdits(ctx context.Context) error {
	record, version, err := m.stored()
	if errors.Is(err, errNoRecord) {
		return m.adopt(ctx, version)
	}
	if err != nil {
		return err
	}
	v := m.resolve()
	v.state.Record = &record
	v.Resolution = v.state.Resolve(m.id.ID, v.lines)
	next := record
	edits, withheld := m.shareable(v.Edits)
	if v.Trial.Failure != "" {
		next.TakeBack(m.id.Name, v.Trial, time.Now())
		maps.DeleteFunc(edits, func(key string, _ siteconfig.Line) bool { return slices.Contains(v.Trial.Keys, key) })
	}
	noted := m.notePeers(&next, v.state.BaselineOf(m.id.ID, v.lines).Advance(v.lines, withheld), v.lines)
	if !noted && len(edits) == 0 && v.Trial.Failure == "" {
		return lineErrors(withheld)
	}
	change := next.Set(edits.Settings())
	if len(change.RestartKeys) > 0 {
		next.RestartedByHand = !v.reloaded
	}
	if len(change.Keys) > 0 && v.Trial.Failure == "" {
		next.Failure = nil
	}
	if len(edits) > 0 {
		if err := m.check(record.Settings, next.Settings); err != nil {
			return err
		}
		if err := m.checkCurrent(ctx, version); err != nil {
			return err
		}
		if err := m.setPool(ctx, edits, false); err != nil {
			return err
		}
	}
	if err := m.commit(ctx, next, version, change); err != nil {
		return err
	}
	if len(change.Keys) > 0 {
		m.log.Info("the edits in controld.yaml are now the site's values", "keys", change.Keys)
	}
	return lineErrors(withheld)
}

// checkCurrent keeps an edit that the site has already taken from setting the pool again.
func (m *Manager) checkCurrent(ctx context.Context, read records.Version) error {
	if err := m.deps.Secrets.Records.ReadIndex(ctx); err != nil {
		return fmt.Errorf("read the site's settings: %w: see `controld status`", err)
	}
	if now, err := m.deps.Secrets.Records.Get(read.Key, nil); err != nil || now == read {
		return err
	}
	return records.ErrChanged
}

// notePeers stores this peer's baseline, and drops the undecided values that no member's file has any more. It reports
// whether that has changed the record.
func (m *Manager) notePeers(record *siteconfig.Record, baseline siteconfig.Baseline, lines siteconfig.Lines) (changed bool) {
	members, peers, former := m.deps.Raft.Members(), map[string]siteconfig.PeerRecord{}, 0
	for _, id := range slices.Sorted(maps.Keys(record.Peers)) {
		p := record.Peers[id]
		if id != m.id.ID && !slices.ContainsFunc(members, func(member raftfsm.Member) bool { return member.ID.String() == id }) {
			former++
			changed = changed || len(p.Undecided) > 0 || former > maxFormerPeers
			p.Undecided = nil
			if former > maxFormerPeers {
				continue
			}
		}
		peers[id] = p
	}
	own, known := peers[m.id.ID]
	changed = changed || !known || !maps.Equal(own.Baseline, baseline)
	own.Undecided = maps.Clone(own.Undecided)
	for key := range own.Baseline {
		if _, isKept := lines[key]; !isKept {
			delete(own.Undecided, key)
		}
	}
	own.Name, own.Baseline = m.id.Name, baseline
	peers[m.id.ID] = own
	record.Peers = peers
	if changed {
		record.Decide()
	}
	return changed
}
