// Migrates a VM: `go run . VM HOST`.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	novacron "novacron/sdk"
)

func main() {
	ctx, name, host := context.Background(), os.Args[1], os.Args[2]
	api, err := novacron.Connect(os.Getenv("NOVACRON_API_URL"), os.Getenv("NOVACRON_API_TOKEN"))
	check(err)

	started, err := api.MigrateVmWithResponse(ctx, name, nil, novacron.MigrateVmRequest{To: &host})
	check(err)
	_, err = api.Wait(ctx, started.JSON202, func(now *novacron.Operation) {
		if now.Percent != nil {
			fmt.Println(*now.Percent, "%")
		}
	})
	check(err)
	vm, err := api.GetVmWithResponse(ctx, name)
	check(err)
	fmt.Println(name, "runs on", *vm.JSON200.Host)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
