%% One Erlang node of a contest, started by erlang.ts: `escript erlang.escript OWN_PORT OTHER_PORT...`.
%% It answers each request on standard input with a line of figures, and ends with that input.
-module(bench).
-mode(compile).
-export([main/1, start_link/0, register_node/3, listen_port_please/2, address_please/3]).

-define(LOOPBACK, {127, 0, 0, 1}).

main([Own | Others]) ->
    %% The warnings of `global` about a killed node would go to standard output.
    logger:set_primary_config(level, error),
    application:set_env(kernel, inet_dist_use_interface, ?LOOPBACK),
    {ok, _} = net_kernel:start([node_at(Own), longnames]),
    erlang:set_cookie(node(), list_to_atom(os:getenv("COOKIE"))),
    {ok, _} = pg:start_link(),
    [true = net_kernel:connect_node(node_at(Port)) || Port <- Others],
    ok = global:sync(),
    serve([]).

serve(Figures) ->
    io:format("~w~n", [Figures]),
    case io:read("") of
        {ok, Request} -> serve(answer(Request));
        eof -> halt()
    end.

answer({fill_names, Count}) ->
    [yes = global:register_name(Name, holder()) || Name <- names(Count)],
    [];
answer({fill_group, Count}) ->
    Nodes = [node() | nodes()],
    Member = fun() -> pg:join(group, self()), member(0) end,
    [spawn(lists:nth(1 + I rem length(Nodes), Nodes), Member) || I <- lists:seq(0, Count - 1)],
    until(fun() -> length(pg:get_members(group)) =:= Count end),
    [];
answer({whereis, Count, Ms}) ->
    reading(fun(Name) -> true = is_pid(global:whereis_name(Name)) end, names(Count), Ms);
answer({members, Ms}) ->
    reading(fun(Group) -> [_ | _] = pg:get_members(Group) end, lists:duplicate(1000, group), Ms);
answer({await_names, Count, Ports}) ->
    Wait = fun() -> until(fun() -> ets:info(global_names, size) =:= Count end) end,
    Nodes = [node_at(integer_to_list(Port)) || Port <- Ports],
    [{ok, true} = Result || Result <- erpc:multicall(Nodes, Wait)],
    [];
answer({register, Count, AtOnce}) when Count > AtOnce ->
    answer({register, AtOnce, AtOnce}) ++ answer({register, Count - AtOnce, AtOnce});
answer({register, Count, _AtOnce}) ->
    Holders = [{Name, holder()} || Name <- names(Count)],
    TookUs = [took_us(fun() -> yes = global:register_name(Name, Pid) end) || {Name, Pid} <- Holders],
    [exit(Pid, kill) || {_, Pid} <- Holders],
    [until(fun() -> erpc:call(Node, global, registered_names, []) =:= [] end) || Node <- [node() | nodes()]],
    TookUs;
answer({publish, Count, Bytes}) ->
    Message = binary:copy(<<0>>, Bytes),
    Members = pg:get_members(group),
    TookUs = took_us(fun() ->
        [[Pid ! Message || Pid <- pg:get_members(group)] || _ <- lists:seq(1, Count)],
        [Pid ! {tally, self()} || Pid <- Members],
        [receive {got, Got} -> Count = Got end || _ <- Members]
    end),
    [Count * length(Members) * 1.0e6 / TookUs].

names(Count) -> [<<"name-", (integer_to_binary(I))/binary>> || I <- lists:seq(1, Count)].

%% `global` gives a process only one name.
holder() -> spawn(timer, sleep, [infinity]).

member(Got) ->
    receive
        {tally, Asker} -> Asker ! {got, Got}, member(0);
        _ -> member(Got + 1)
    end.

%% Nanoseconds of processor time for one read.
reading(Read, Keys, Ms) -> reading(Read, Keys, Ms, processor_ms(), length(Keys)).

reading(Read, Keys, Ms, BeganMs, Reads) ->
    lists:foreach(Read, Keys),
    case processor_ms() - BeganMs of
        TookMs when TookMs >= Ms -> [TookMs * 1.0e6 / Reads];
        _ -> reading(Read, Keys, Ms, BeganMs, Reads + length(Keys))
    end.

processor_ms() -> element(1, statistics(runtime)).

took_us(Run) -> element(1, timer:tc(Run)).

until(Condition) -> Condition() orelse begin timer:sleep(1), until(Condition) end.

%% This module stands in for epmd, a daemon that would outlive the bench: a node's name tells its port.
node_at(Port) -> list_to_atom(Port ++ "@127.0.0.1").
start_link() -> ignore.
register_node(_Name, _Port, _Driver) -> {ok, -1}.
listen_port_please(Name, _Host) -> {ok, port_of(Name)}.
address_please(Name, _Host, _Family) -> {ok, ?LOOPBACK, port_of(Name), _ProtocolVersion = 6}.
port_of(Name) -> list_to_integer(lists:concat([Name])).
