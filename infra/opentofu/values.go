package main

import "fmt"

// Conversions between the API's values and attributes, in which nil stands for the default.

func or[T any](value *T, fallback T) T {
	if value == nil {
		return fallback
	}
	return *value
}

func unless[T comparable](value, fallback T) *T {
	if value == fallback {
		return nil
	}
	return &value
}

func orEmpty(list []string) []string { return append([]string{}, list...) }

func unlessEmpty(list []string) []string { return append([]string(nil), list...) }

func durationText(ms *float64) string {
	if ms == nil {
		return "none"
	}
	whole := int64(*ms)
	for _, unit := range []struct {
		name string
		ms   int64
	}{{"d", 86_400_000}, {"h", 3_600_000}, {"min", 60_000}, {"s", 1_000}} {
		if whole%unit.ms == 0 {
			return fmt.Sprint(whole/unit.ms, unit.name)
		}
	}
	return fmt.Sprint(whole, "ms")
}
