// Each line of stdin has the name of a method and its arguments. They pass through the generated types, and so does the printed result.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strings"

	"client/openapi"
)

func call(client *openapi.APIClient, name string, arguments string) ([]byte, error) {
	token := context.WithValue(context.Background(), openapi.ContextAccessToken, os.Args[2])
	request := reflect.ValueOf(client.DefaultAPI).MethodByName(name).Call([]reflect.Value{reflect.ValueOf(token)})[0]
	withBody := request.MethodByName(name + "Body")
	if !withBody.IsValid() {
		withBody = request.MethodByName("Body")
	}
	body := reflect.New(withBody.Type().In(0))
	if err := json.Unmarshal([]byte(arguments), body.Interface()); err != nil {
		return nil, err
	}
	returned := withBody.Call([]reflect.Value{body.Elem()})[0].MethodByName("Execute").Call(nil)
	if refusal, ok := returned[2].Interface().(*openapi.GenericOpenAPIError); ok {
		if problem, ok := refusal.Model().(openapi.Problem); ok {
			return json.Marshal(map[string]any{"problem": problem.Type, "detail": problem.Detail})
		}
	}
	if err, ok := returned[2].Interface().(error); ok {
		return nil, err
	}
	return json.Marshal(returned[0].Interface())
}

func main() {
	configuration := openapi.NewConfiguration()
	configuration.Servers = openapi.ServerConfigurations{{URL: os.Args[1]}}
	client, lines := openapi.NewAPIClient(configuration), bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 1<<26)
	for lines.Scan() {
		name, arguments, _ := strings.Cut(lines.Text(), " ")
		result, err := call(client, name, arguments)
		if err != nil {
			result, _ = json.Marshal(map[string]string{"failure": err.Error()})
		}
		fmt.Println(string(result))
	}
}
