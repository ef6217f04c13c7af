package applications

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
)

// mergeDuplicates rewrites the lists in pod specs that have one key twice. kubectl apply accepts those, and charts that
// append the user's values rely on it, but server-side apply needs unique keys.
func mergeDuplicates(value any) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			mergeDuplicates(item)
		}
	case map[string]any:
		containers, isPodSpec := v["containers"].([]any)
		if !isPodSpec {
			for _, field := range v {
				mergeDuplicates(field)
			}
			return
		}
		rewriteList(v, "imagePullSecrets", deduplicate)
		rewriteList(v, "hostAliases", uniqueHostAliases)
		initContainers, _ := v["initContainers"].([]any)
		for _, container := range slices.Concat(initContainers, containers) {
			container, _ := container.(map[string]any)
			rewriteList(container, "env", uniqueEnv)
			rewriteList(container, "ports", deduplicate)
		}
	}
}

func rewriteList(fields map[string]any, key string, rewrite func([]any) []any) {
	if list, _ := fields[key].([]any); len(list) > 1 {
		fields[key] = rewrite(list)
	}
}

func deduplicate(list []any) (unique []any) {
	for _, item := range list {
		if !slices.ContainsFunc(unique, func(other any) bool { return reflect.DeepEqual(item, other) }) {
			unique = append(unique, item)
		}
	}
	return unique
}

// uniqueHostAliases gives the first entry of each address the host names of the later ones.
func uniqueHostAliases(aliases []any) (unique []any) {
	byAddress := map[string]map[string]any{}
	for _, item := range aliases {
		alias, _ := item.(map[string]any)
		address, _ := alias["ip"].(string)
		first := byAddress[address]
		if first == nil {
			byAddress[address], unique = alias, append(unique, item)
			continue
		}
		names, _ := first["hostnames"].([]any)
		more, _ := alias["hostnames"].([]any)
		first["hostnames"] = append(names, more...)
	}
	return unique
}

// envReference matches $(NAME), and the escape $$ so that $$(NAME) is not taken for a reference.
var envReference = regexp.MustCompile(`\$\$|\$\([^)]*\)`)

// uniqueEnv keeps the last definition of each name, as the container would see it. An earlier definition that a value
// refers to, as in PATH=$(PATH):/opt, stays under another name.
func uniqueEnv(env []any) []any {
	field := func(variable any, key string) string {
		fields, _ := variable.(map[string]any)
		text, _ := fields[key].(string)
		return text
	}
	unique := make([]any, 0, len(env))
	for i, variable := range env {
		name, later := field(variable, "name"), env[i+1:]
		next := slices.IndexFunc(later, func(v any) bool { return field(v, "name") == name })
		if name == "" || next < 0 {
			unique = append(unique, variable)
			continue
		}
		alias, referenced := fmt.Sprintf("%s_SHADOWED_%d", name, i), false
		for _, user := range later[:next+1] {
			value := envReference.ReplaceAllStringFunc(field(user, "value"), func(reference string) string {
				if reference != "$("+name+")" {
					return reference
				}
				return "$(" + alias + ")"
			})
			if value != field(user, "value") {
				user.(map[string]any)["value"], referenced = value, true
			}
		}
		if referenced {
			variable.(map[string]any)["name"] = alias
			unique = append(unique, variable)
		}
	}
	return unique
}
