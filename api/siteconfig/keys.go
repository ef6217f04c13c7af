package siteconfig

import (
	"reflect"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
)

// Two keys are no fields of peer.SiteConfig.
const (
	// NodesKey holds the settings of the nodes. Only the site file sets it.
	NodesKey = "nodes"
	// PoolKey is a line of controld.yaml whose value lives in the AddressPool "default", and not in Settings.
	PoolKey = "loadBalancerAddresses"
)

// destinationKeys exclude each other, so setting one of them resets the others.
var destinationKeys = []string{"backupS3", "backupSSH", "backupDirectory"}

// fields has the fields of peer.SiteConfig by key, and keys has their order.
var fields, keys = func() (byKey map[string]reflect.StructField, order []string) {
	byKey = map[string]reflect.StructField{}
	for field := range reflect.TypeFor[peer.SiteConfig]().Fields() {
		byKey[keyOf(field)] = field
		order = append(order, keyOf(field))
	}
	return byKey, order
}()

func keyOf(field reflect.StructField) string {
	key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	return key
}

// Keys returns the keys of peer.SiteConfig.
func Keys() []string { return slices.Clone(keys) }

// isLive also holds for NodesKey, and for the keys of a later release, which this one ignores.
func isLive(key string) bool {
	field, known := fields[key]
	return !known || field.Tag.Get("apply") == "live"
}

// IsReadAtStart reports whether the start of a peer depends on a key.
func IsReadAtStart(key string) bool { return !isLive(key) }

func fieldValue(c *peer.SiteConfig, key string) reflect.Value {
	return reflect.ValueOf(c).Elem().FieldByIndex(fields[key].Index)
}

// pathField is a path in the value of a key.
type pathField struct {
	// name is the key, followed by that of the field if the value is a section.
	name string
	kind fileKind
	path *string
}

// pathFields returns the paths that are set in the value of a key.
func pathFields(c *peer.SiteConfig, key string) (paths []pathField) {
	add := func(name string, field reflect.StructField, value reflect.Value) {
		if kind := field.Tag.Get("file"); kind != "" && !value.IsZero() {
			path, _ := reflect.TypeAssert[*string](value.Addr())
			paths = append(paths, pathField{name: name, kind: fileKinds[kind], path: path})
		}
	}
	value := fieldValue(c, key)
	if value.Kind() != reflect.Struct {
		add(key, fields[key], value)
		return paths
	}
	for field, inner := range value.Fields() {
		add(key+"."+keyOf(field), field, inner)
	}
	return paths
}
