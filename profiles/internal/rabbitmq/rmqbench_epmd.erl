%% Replaces Erlang's port mapper, a daemon that would outlive the run. The name of a node ends with its port.
-module(rmqbench_epmd).
-export([start_link/0, register_node/2, register_node/3, listen_port_please/2, address_please/3,
         port_please/2, port_please/3, names/1]).

start_link() -> ignore.
register_node(Name, Port) -> register_node(Name, Port, inet_tcp).
register_node(_Name, _Port, _Driver) -> {ok, -1}. % -1: a random creation number
listen_port_please(_Name, _Host) -> {ok, 0}.      % 0: as configured
address_please(_Name, _Host, _Family) -> {ok, {127, 0, 0, 1}}.
port_please(Name, Host, _Timeout) -> port_please(Name, Host).
port_please(Name, _Host) when is_atom(Name) -> port_please(atom_to_list(Name), localhost);
port_please(Name, _Host) -> {port, list_to_integer(lists:last(string:split(Name, "_", trailing))), 6}.
names(_Host) -> {ok, []}.
