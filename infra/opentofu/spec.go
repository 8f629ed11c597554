package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"strings"
)

type object = map[string]any

func parseSpec(text string) (object, error) {
	var spec object
	if err := json.Unmarshal([]byte(text), &spec); err != nil || spec == nil {
		return nil, errors.New("it must be a JSON object: write spec = jsonencode({ … })")
	}
	if _, found := spec["name"]; found {
		return nil, errors.New("set name on the resource, not in the spec")
	}
	return spec, nil
}

// A device without a name is named by its position.
var namePrefixes = map[string]string{"disks": "disk", "nics": "eth"}

// The groups that are compared and edited key by key. All others are single values.
var openGroup = regexp.MustCompile(`^(boot|(disks|nics)(\.\w+)?)$`)

func deviceNames(spec object, list string) (names []string) {
	items, _ := spec[list].([]any)
	for i, item := range items {
		device, _ := item.(object)
		name, _ := device["name"].(string)
		names = append(names, cmp.Or(name, fmt.Sprint(namePrefixes[list], i)))
	}
	return names
}

// addressable parses a spec, and puts its disks and cards under their names.
func addressable(text string) (object, error) {
	spec, err := parseSpec(text)
	if err != nil {
		return nil, err
	}
	if image := spec["image"]; image != nil && spec["disks"] == nil {
		spec["disks"], spec["image"] = []any{object{"sourceImage": image}}, nil
	}
	for list := range namePrefixes {
		byName := object{}
		for i, name := range deviceNames(spec, list) {
			device, _ := spec[list].([]any)[i].(object)
			delete(device, "name")
			byName[name] = device
		}
		spec[list] = byName
	}
	delete(spec, "description")
	delete(spec, "$schema")
	return spec, nil
}

// specChanges returns the difference of two specs as `novacron vm edit` and `vm label` take it.
func specChanges(beforeText, afterText string) (changes, labels object, err error) {
	before, beforeErr := addressable(beforeText)
	after, afterErr := addressable(afterText)
	if err := cmp.Or(beforeErr, afterErr); err != nil {
		return nil, nil, err
	}
	changes, labels = object{}, object{}
	addChanges(changes, "", before, after)
	if _, differ := changes["labels"]; differ {
		old, _ := before["labels"].(object)
		wanted, _ := after["labels"].(object)
		set, remove := object{}, []string{}
		maps.Copy(set, wanted)
		for key := range old {
			if wanted[key] == nil {
				remove = append(remove, key)
			}
		}
		labels["set"], labels["remove"] = set, remove
	}
	if placement, differs := changes["placement"]; differs {
		if labels["placement"] = placement; placement == nil {
			labels["placement"] = object{}
		}
	}
	delete(changes, "labels")
	delete(changes, "placement")
	return changes, labels, nil
}

func addChanges(changes object, prefix string, before, after object) {
	for key, old := range before {
		// `memory` and `memoryBytes` are one field, and so are `size` and `sizeBytes`.
		if old != nil && after[key] == nil && after[strings.TrimSuffix(key, "Bytes")] == nil {
			changes[prefix+key] = nil
		}
	}
	for key, value := range after {
		old, _ := before[key].(object)
		group, isGroup := value.(object)
		if isGroup && openGroup.MatchString(prefix+key) && (old != nil || len(group) > 0) {
			addChanges(changes, prefix+key+".", old, group)
		} else if !reflect.DeepEqual(before[key], value) {
			changes[prefix+key] = value
		}
	}
}
