package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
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

// specChanges returns the difference of two specs as `novacron vm edit` takes it.
func specChanges(before, after string) (object, error) {
	var specs [2]object
	for i, text := range []string{before, after} {
		var err error
		if specs[i], err = parseSpec(text); err != nil {
			return nil, err
		}
	}
	for _, list := range []string{"disks", "nics"} {
		if reflect.DeepEqual(specs[0][list], specs[1][list]) {
			continue
		}
		for _, spec := range specs {
			items, _ := spec[list].([]any)
			byName := object{}
			for _, item := range items {
				device, _ := item.(object)
				name, _ := device["name"].(string)
				if name == "" {
					return nil, fmt.Errorf("%s can be changed only if each had a name from the "+
						"start; otherwise use `novacron vm edit`, and import the VM again", list)
				}
				delete(device, "name")
				byName[name] = device
			}
			spec[list] = byName
		}
	}
	changes := object{}
	addChanges(changes, "", specs[0], specs[1])
	return changes, nil
}

func addChanges(changes object, prefix string, before, after object) {
	for key, old := range before {
		if after[key] == nil && old != nil {
			changes[prefix+key] = nil
		}
	}
	for key, value := range after {
		old, _ := before[key].(object)
		if group, isGroup := value.(object); isGroup && (old != nil || len(group) > 0) {
			addChanges(changes, prefix+key+".", old, group)
		} else if !reflect.DeepEqual(before[key], value) {
			changes[prefix+key] = value
		}
	}
}
