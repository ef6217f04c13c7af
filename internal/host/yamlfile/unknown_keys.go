package yamlfile

import (
	"fmt"
	"slices"
	"strings"
)

// maxListedKeys is the most keys of a section that an error lists.
const maxListedKeys = 12

func (forms Descriptions) unknownKeyError(section, name string, known []string) error {
	key := joinKey(section, name)
	if place := forms.Misplaced[key]; place != "" {
		return fmt.Errorf("%s: %s", key, place)
	}
	nearest, isClose := nearestKey(name, known)
	switch {
	case isClose:
		return fmt.Errorf("%s: unknown key: did you mean %s?", key, nearest)
	case len(known) <= maxListedKeys:
		return fmt.Errorf("%s: unknown key: check its indentation, or use one of %s", key, strings.Join(known, ", "))
	}
	return fmt.Errorf("%s: unknown key: check its spelling and its indentation; the nearest known key is %s", key, nearest)
}

// nearestKey returns the known key that is most like name, and whether name is probably a misspelling of it.
func nearestKey(name string, known []string) (nearest string, isClose bool) {
	if len(known) == 0 {
		return "", false
	}
	const maxCompared = 64 // No key is longer, and the cost grows with the length.
	name = strings.ToLower(name[:min(len(name), maxCompared)])
	distance := func(key string) int { return editDistance(name, strings.ToLower(key)) }
	nearest = slices.MinFunc(known, func(a, b string) int { return distance(a) - distance(b) })
	return nearest, distance(nearest) <= max(2, len(nearest)/3)
}

// editDistance returns the Levenshtein distance in bytes.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			if a[i] != b[j] {
				diagonal++
			}
			diagonal, row[j+1] = row[j+1], min(diagonal, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
