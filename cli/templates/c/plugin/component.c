// The component: what `wit/plugin.wit` exports.
#include "greeting.h"
#include "plugin.h"

bool exports_plugin_greet(plugin_string_t *name, plugin_string_t *ret, plugin_string_t *err) {
    char greeting[256];
    bool greeted = greet((char *)name->ptr, name->len, greeting, sizeof greeting);
    plugin_string_free(name);
    if (greeted) {
        plugin_string_dup(ret, greeting);
    } else {
        plugin_string_dup(err, "the name is missing or too long");
    }
    return greeted;
}
