//! Finds the route of a request, in a time that does not depend on the number of routes.

use std::collections::HashMap;

use bellwether::config::HttpRoute;

/// A value for each route.
#[derive(Debug)]
pub(super) struct RouteTable<T> {
    values: Vec<T>,
    /// The segments of all paths, as trees.
    nodes: Vec<Node>,
    /// The roots of the trees. That of the routes without a host is the first node.
    exact: HashMap<String, usize>,
    below: HashMap<String, usize>,
    /// The length of the longest name in `below`.
    longest: usize,
}

#[derive(Debug, Default)]
struct Node {
    value: Option<usize>,
    children: HashMap<String, usize>,
}

impl<T> Default for RouteTable<T> {
    fn default() -> Self {
        Self { values: Vec::new(), nodes: vec![Node::default()], exact: HashMap::new(), below: HashMap::new(), longest: 0 }
    }
}

impl<T> RouteTable<T> {
    /// Adds a route. If another one has the same host and path, that one stays, and this returns its value.
    pub(super) fn insert(&mut self, route: &HttpRoute, value: T) -> Option<&T> {
        let mut at = match route.host() {
            None => 0,
            Some(host) if let Some(end) = host.strip_prefix('*') => {
                self.longest = self.longest.max(end.len());
                *self.below.entry(end.to_owned()).or_insert(self.nodes.len())
            }
            Some(host) => *self.exact.entry(host.to_owned()).or_insert(self.nodes.len()),
        };
        for segment in segments(&route.path()) {
            self.add_node(at);
            let next = self.nodes.len();
            at = *self.nodes[at].children.entry(segment.to_owned()).or_insert(next);
        }
        self.add_node(at);
        if let Some(other) = self.nodes[at].value {
            return self.values.get(other);
        }
        self.nodes[at].value = Some(self.values.len());
        self.values.push(value);
        None
    }

    fn add_node(&mut self, at: usize) {
        if at == self.nodes.len() {
            self.nodes.push(Node::default());
        }
    }

    /// The value for a host, with or without a port, and a path. The most specific host wins, and then the longest path.
    pub(super) fn find(&self, host: &str, path: &str) -> Option<&T> {
        if self.exact.is_empty() && self.below.is_empty() {
            return self.find_path(0, path);
        }
        let port = host.rfind(':').filter(|at| !host[*at..].contains(']'));
        let host = host[..port.unwrap_or(host.len())].trim_end_matches('.').to_ascii_lowercase();
        let ends = host.match_indices('.').filter(|(at, _)| *at > 0 && host.len() - at <= self.longest);
        let roots = self.exact.get(&host).into_iter().chain(ends.filter_map(|(at, _)| self.below.get(&host[at..])));
        roots.chain([&0]).find_map(|root| self.find_path(*root, path))
    }

    fn find_path(&self, root: usize, path: &str) -> Option<&T> {
        let mut segments = segments(path);
        let way = std::iter::successors(Some(root), |at| self.nodes[*at].children.get(segments.next()?).copied());
        self.values.get(way.filter_map(|at| self.nodes[at].value).last()?)
    }

    /// The values in the order of their routes.
    pub(super) fn values(&self) -> &[T] {
        &self.values
    }
}

fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|segment| !segment.is_empty())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use bellwether::config::Config;

    use super::*;

    fn table(routes: &[HttpRoute]) -> RouteTable<String> {
        let mut table = RouteTable::default();
        for route in routes {
            assert_eq!(table.insert(route, route.guest().to_owned()), None);
        }
        table
    }

    fn route(host: &str, path: &str) -> HttpRoute {
        let guest = format!("{host}{path}");
        let host = if host.is_empty() { String::new() } else { format!("host = {host:?}") };
        let text = format!(
            "version = 1\n[guests.{guest:?}]\ncomponent = 'a.wasm'\n[[http.route]]\n{host}\npath = {path:?}\nguest = {guest:?}"
        );
        Config::parse(&text).unwrap().http().routes[0].clone()
    }

    #[test]
    fn most_specific_route_wins() {
        let routes = [
            route("", "/"),
            route("", "/shop/"),
            route("*.example.com", "/"),
            route("*.eu.example.com", "/"),
            route("www.example.com", "/"),
            route("www.example.com", "/shop/cart"),
            route("[::1]", "/"),
        ];
        for (host, path, expected) in [
            ("other.org", "/", "/"),
            ("other.org:8080", "/shop", "/shop/"),
            ("other.org", "/shop/pears", "/shop/"),
            ("other.org", "/shopping", "/"),
            ("example.com", "/", "/"),
            ("API.Example.com:443", "/shop", "*.example.com/"),
            ("api.eu.example.com", "/", "*.eu.example.com/"),
            ("www.example.com.", "/shop", "www.example.com/"),
            ("www.example.com", "/shop//cart/7", "www.example.com/shop/cart"),
            ("www.example.com", "/shop/cartons", "www.example.com/"),
            (".example.com", "/", "/"),
            ("[::1]:8080", "/", "[::1]/"),
            ("[::2]:8080", "/", "/"),
        ] {
            assert_eq!(table(&routes).find(host, path).unwrap(), expected, "{host} {path}");
        }
        assert_eq!(table(&routes[2..]).find("b.example.org", "/"), None);
    }
}
