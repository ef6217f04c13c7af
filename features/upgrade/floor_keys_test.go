package upgrade

import (
	"encoding/json"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	nodeconfig "github.com/tripod-cluster/tripod/nodeagent/config"
)

// keysMissingFrom returns the paths below a type that begin no line of recorded.
func keysMissingFrom(recorded, path string, t reflect.Type) (missing []string) {
	isRecorded := func(next string) bool { return strings.Contains(recorded, "\n"+path+next) }
	switch {
	case path != "" && !slices.ContainsFunc([]string{" ", ".", "["}, isRecorded):
		return []string{path[1:]}
	case reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]()) && isRecorded(" "):
	case t.Kind() == reflect.Pointer:
		return keysMissingFrom(recorded, path, t.Elem())
	case t.Kind() == reflect.Slice:
		return keysMissingFrom(recorded, path+"[]", t.Elem())
	case t.Kind() == reflect.Map:
		return keysMissingFrom(recorded, path+".*", t.Elem())
	case t.Kind() == reflect.Struct:
		for field := range t.Fields() {
			if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); field.Anonymous && name == "" {
				missing = append(missing, keysMissingFrom(recorded, path, field.Type)...)
			} else if field.IsExported() && name != "-" {
				missing = append(missing, keysMissingFrom(recorded, path+"."+name, field.Type)...)
			}
		}
	}
	return missing
}

func TestKeysAfterFloor_AreThoseThatTheReleaseLacks(t *testing.T) {
	recorded, err := os.ReadFile("../../test/suites/compat/testdata/07cc3d6/configuration.txt")
	must(t, err)
	peerKeys, nodeKeys, _ := strings.Cut(string(recorded), "[noded.yaml]")
	if want := keysMissingFrom(peerKeys, "", reflect.TypeFor[peer.Config]()); !slices.Equal(keysAfterFloor, want) {
		t.Errorf("got %v, want %v", keysAfterFloor, want)
	}
	for _, key := range keysAfterFloor {
		if strings.Contains(key, ".") {
			t.Errorf("got the nested key %s, want readPeerFile to report such keys first", key)
		}
	}
	want := slices.Sorted(slices.Values(keysMissingFrom(nodeKeys, "", reflect.TypeFor[nodeconfig.Config]())))
	if !slices.Equal(nodeKeysAfterFloor, want) {
		t.Errorf("noded.yaml: got %v, want %v", nodeKeysAfterFloor, want)
	}
	script, err := os.ReadFile("../../packaging/deb/check-downgrade")
	must(t, err)
	checkContains(t, string(script), "'"+strings.Join(want, "|")+"'")
}

func TestRollback_AllowedWithUnchangedFiles(t *testing.T) {
	for _, text := range []string{"", "backupKeep: 3\nsnapshotKeep: 5\n"} {
		file, err := siteconfig.ParseHostFile(peer.DefaultConfigPath, []byte(text))
		must(t, err)
		lines := file.Lines()
		record := siteconfig.Adopt(map[string]siteconfig.Offer{"b": {Name: "b", Settings: lines.Settings(), Baseline: lines.Baseline()}})
		settings := &fakeSiteSettings{
			site: siteconfig.Site{Settings: record.Settings}, notInFiles: map[string][]string{"b": record.NotInFile("b", lines)},
			files: map[string]PeerFile{"b": {Keys: file.Keys, BackupKeep: file.Config.BackupKeep}},
		}
		if _, err := newUpgradeFrom(t, oldVersion, 3, settings).coordinator.Command(t.Context(), "back", nil); err != nil {
			t.Errorf("%q: got %v, want a rollback", text, err)
		}
	}
}
