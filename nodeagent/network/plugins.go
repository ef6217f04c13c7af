package network

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// standardBinDir is where the manifests of CNI add-ons install their plugins.
	standardBinDir = "/opt/cni/bin"
	// ownedSymlinkMarker separates the directory from the file name in the target of a plugin symlink. It distinguishes noded's
	// symlinks from an operator's.
	ownedSymlinkMarker = "/./"
	// runtimeTimeout bounds the query for the runtime's CNI settings.
	runtimeTimeout = 2 * time.Second
)

// pluginDirs symlinks the CNI plugins of all configured directories into the directory that the runtime searches.
// containerd before 2.1 searches only one directory, while Debian and CNI add-ons install into two different ones.
// Symlinks need no containerd restart, and also work with a configuration written by the operator or an earlier
// release.
type pluginDirs struct {
	configured       []string
	runtimeResponded bool // the runtime has answered at least once
	// runtimeSettings holds the settings that the runtime last reported, if any. The field names match containerd's CRI status.
	runtimeSettings struct {
		PluginDirs    []string
		PluginConfDir string
	}
}

// refresh reads the runtime's settings. The previous ones stay while the runtime does not answer.
func (d *pluginDirs) refresh(ctx context.Context, info func(context.Context) (map[string]string, error)) error {
	if info == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, runtimeTimeout)
	defer cancel()
	status, err := info(ctx)
	d.runtimeResponded = d.runtimeResponded || err == nil
	if err != nil || status["cniconfig"] == "" {
		return err
	}
	return json.Unmarshal([]byte(status["cniconfig"]), &d.runtimeSettings)
}

// runtimeSearchDirs returns the runtime's plugin directories, or the configured ones if the runtime has not reported any.
func (d *pluginDirs) runtimeSearchDirs() []string {
	if len(d.runtimeSettings.PluginDirs) > 0 {
		return d.runtimeSettings.PluginDirs
	}
	return d.configured
}

// syncSymlinks adds the missing links and removes those whose plugin is gone. It never replaces a file.
func (d *pluginDirs) syncSymlinks() error {
	if len(d.runtimeSettings.PluginDirs) == 0 {
		return nil
	}
	err := symlinkMissingPlugins(d.configured, d.runtimeSettings.PluginDirs)
	if slices.Contains(d.configured, standardBinDir) { // the next noded join points containerd there
		err = errors.Join(err, symlinkMissingPlugins(d.configured, []string{standardBinDir}))
	}
	return err
}

// symlinkMissingPlugins creates a symlink in searched[0] for each plugin in sources that is in none of the searched directories.
func symlinkMissingPlugins(sources, searched []string) error {
	into := searched[0]
	errs := []error{removePluginSymlinks(into, func(target string) bool {
		_, err := os.Stat(target)
		return errors.Is(err, fs.ErrNotExist)
	})}
	for _, dir := range sources {
		entries, _ := os.ReadDir(dir) // a directory may appear only with an add-on
		for _, e := range entries {
			name := e.Name()
			if e.IsDir() || len(missing([]string{dir}, name)) > 0 || len(missing(searched, name)) == 0 {
				continue
			}
			err := makeReadableDir(into)
			if err == nil {
				err = os.Symlink(filepath.Clean(dir)+ownedSymlinkMarker+name, filepath.Join(into, name))
			}
			if err != nil && !errors.Is(err, fs.ErrExist) {
				errs = append(errs, fmt.Errorf("link the CNI plugin %s into %s: %w", name, into, err))
			}
		}
	}
	return errors.Join(errs...)
}

// makeReadableDir creates a directory and its parents with mode 0755, whatever the umask.
func makeReadableDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeReadableDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}

// removePluginSymlinks removes those of noded's links in dir whose target is selected.
func removePluginSymlinks(dir string, selected func(target string) bool) error {
	entries, _ := os.ReadDir(dir) // without the directory there are no links
	var errs []error
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if target, err := os.Readlink(path); err == nil && strings.HasSuffix(target, ownedSymlinkMarker+e.Name()) && selected(target) {
			errs = append(errs, os.Remove(path))
		}
	}
	return errors.Join(errs...)
}

// RemovePluginLinks removes the links to CNI plugins that noded made in these directories. Pods must be gone: the
// runtime needs the plugins to tear their networks down.
func RemovePluginLinks(cniBinDirs []string) error {
	var errs []error
	for _, dir := range cniBinDirs {
		errs = append(errs, removePluginSymlinks(dir, func(string) bool { return true }))
	}
	return errors.Join(errs...)
}

// syncPlugins links the plugins and returns hints. A link that fails is only logged: a plugin that is needed and
// missing is reported where it is needed.
func (n *Network) syncPlugins(ctx context.Context) (hints []string) {
	if err := n.plugins.refresh(ctx, n.cfg.RuntimeInfo); err != nil {
		n.log.Debug("pod network: cannot read the runtime's CNI settings", "err", err)
	}
	if err := n.plugins.syncSymlinks(); err != nil {
		n.log.Warn("pod network: cannot link CNI plugins for the runtime", "err", err)
	}
	if dir := n.plugins.runtimeSettings.PluginConfDir; dir != "" && !sameDir(dir, n.cfg.CNIConfDir) {
		hints = append(hints, fmt.Sprintf("containerd reads CNI configurations from %s, but noded uses %s: make conf_dir in containerd's configuration and network.cniConfDir the same", dir, n.cfg.CNIConfDir))
	}
	return hints
}

func sameDir(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return filepath.Clean(a) == filepath.Clean(b) || errA == nil && errB == nil && os.SameFile(x, y)
}
