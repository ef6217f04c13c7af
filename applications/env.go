package applications

import (
	"fmt"
	"regexp"
	"slices"
)

// mergeDuplicateEnv rewrites each container that defines an environment variable twice. kubectl apply accepts that, and
// charts that append the user's variables rely on it, but server-side apply needs unique names.
func mergeDuplicateEnv(value any) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			mergeDuplicateEnv(item)
		}
	case map[string]any:
		for key, field := range v {
			containers, isList := field.([]any)
			if !isList || key != "containers" && key != "initContainers" {
				mergeDuplicateEnv(field)
				continue
			}
			for _, container := range containers {
				container, _ := container.(map[string]any)
				if env, ok := container["env"].([]any); ok {
					container["env"] = uniqueEnv(env)
				}
			}
		}
	}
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
