using System.Text;
using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Access;
using Firecloud.Actors.Coordinator;
using Firecloud.Actors.Node;
using Firecloud.Actors.Runtime;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Host.Backup;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Wire;
using Firecloud.Tests.Backup;
using Firecloud.Tests.Client;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.Transport.Management;
using Firecloud.Transport.Remoting;
using Xunit;

namespace Firecloud.Tests.Security;

/// <summary>Checks that a .NET client has exactly the rights of the user that its client secret belongs to.</summary>
public sealed class ClientRightsTests(ClientRightsTests.Fixture fixture) : IClassFixture<ClientRightsTests.Fixture>
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(20);

    private FirecloudClient App => fixture.App;

    [Fact]
    public async Task Client_is_refused_every_operation_on_a_key_outside_its_prefixes()
    {
        await fixture.Cluster.PutAsync(0, "private", "v");
        Func<string, Task>[] operations =
        [
            key => App.GetAsync(key),
            key => App.PutAsync(key, "1"),
            key => App.IncrementAsync(key),
            key => App.ExpireAsync(key, Expiry.After(TimeSpan.FromHours(1))),
            key => App.GetAndDeleteAsync(key),
            key => App.HashSetAsync(key, "field", "v"),
            key => App.HashGetAllAsync(key),
            key => App.GetManyAsync(["app:own", key]),
            async key => await (await App.LockAsync(key)).DisposeAsync(),
            key => App.GetPageAsync(KeyRange.Prefix(key), 10),
            key => App.WatchAsync(key).FirstAsync().AsTask(),
            key => App.WatchKeyAsync(key).FirstAsync().AsTask(),
            key => App.DeletePrefixAsync(key),
        ];
        foreach (var operation in operations)
        {
            await operation("app:own").WaitAsync(Timeout);
            await AssertDeniedAsync(() => operation("private"), "private is outside the key prefixes of user app");
        }
        Assert.Equal("v"u8.ToArray(), (await fixture.Cluster.GetAsync(1, "private")).Value);
    }

    [Theory]
    [InlineData("app", false)]
    [InlineData("private", false)]
    [InlineData("\0", false)]
    [InlineData("app:own", true)]
    public async Task Node_denies_the_deletion_of_a_range_in_which_the_client_may_not_write_every_key(
        string prefix,
        bool isReader
    )
    {
        var deletion = RangeDeletionCodec.CreateOperation([KeyInterval.ForPrefix(Make.Bytes(prefix))]);
        var store = (isReader ? fixture.Reader : App).Operations;

        var results = await store.RunBatchAsync([(ConfigurationRecord.Key.Bytes, deletion)], Timeout, isInternal: true, default);

        Assert.Equal(RefusalCode.PermissionDenied, results[0].Reason);
    }

    [Fact]
    public async Task Node_checks_access_rights_for_every_key_of_a_atomic_read()
    {
        Assert.Equal(RefusalCode.PermissionDenied, await ReadAsync(App, new Key("private")));
        Assert.Equal(RefusalCode.BadRequest, await ReadAsync(fixture.Reader, LogSlots.Keys[0]));

        static async Task<RefusalCode> ReadAsync(FirecloudClient client, Key second) =>
            (
                await client.RunAsync("app:own", AtomicRead.TryCreate([new Key("app:own"), second], map: null)!, null, default)
            ).Reason;
    }

    [Fact]
    public async Task Transfer_does_not_treat_keys_outside_the_prefixes_as_absent()
    {
        var cluster = await ClusterView.FetchAsync(App, default);
        await AssertDeniedAsync(() => ExportAsync(""), "may not read all keys");
        await AssertDeniedAsync(() => ExportAsync("app"), "may not read all keys that start with app");
        Assert.Equal(0, await ExportAsync("app:transfer"));

        using var input = new MemoryStream([.. """{"key":"private","value":"v"}"""u8]);
        var target = new ClusterKeys(App, cluster, default) { Prefixes = [] };
        using var import = new Transfer(new LinesSource(input, cluster.Limits, default), target, default);
        await import.CompareAsync(cluster.Limits, TimeProvider.System, null);
        Assert.Equal(KeyStatus.Unsupported, Assert.Single(import.ReadFindings()).Status);

        async Task<int> ExportAsync(string prefix)
        {
            var source = new ClusterKeys(App, cluster, default) { Prefixes = [Encoding.UTF8.GetBytes(prefix)], IsSource = true };
            return await source.ReadAsync().CountAsync();
        }
    }

    [Fact]
    public async Task Import_and_restore_report_an_unknown_outcome_only_if_they_have_written_a_key()
    {
        await AssertDeniedAsync(() => ImportAsync(fixture.Reader, "app:imported"), "grant write rights");
        await AssertDeniedAsync(() => ImportAsync(App, "private"), "outside the key prefixes");
        await Assert.ThrowsAsync<FirecloudOutcomeUnknownException>(() => ImportAsync(App, "app:imported", "private"));

        var directory = Directory.CreateTempSubdirectory("firecloud-backup-");
        try
        {
            using var writer = new BackupWriter(Path.Combine(directory.FullName, "backup"));
            writer.WriteHeader(new BackupHeader(1, DateTimeOffset.UtcNow, 1, 256, [("a:1", 1)]));
            writer.Add(new BackupRecord(Make.Bytes("app:imported"), [1], default, 0));
            var file = writer.Complete(DateTimeOffset.UtcNow, new Ballot(1, 1, 0, 1)).File;
            foreach (var client in new[] { fixture.Reader, App })
            {
                await AssertDeniedAsync(
                    () => FirecloudBackup.RestoreAsync(client, file, overwrite: true, ignoreVersions: true),
                    "members' secret"
                );
            }
        }
        finally
        {
            directory.Delete(recursive: true);
        }

        static Task ImportAsync(FirecloudClient client, params string[] keys) =>
            TreeSamples.ImportAsync(client, keys.Select(key => new BackupRecord(Make.Bytes(key), [1], default, 0)));
    }

    [Fact]
    public async Task Large_hash_requires_only_the_rights_for_its_key()
    {
        var fields = ClientTreeTests.CreateFields(2000);
        await App.HashSetAsync("app:tree", fields);
        Assert.Equal(fields, (await fixture.Reader.HashGetAllAsync("app:tree")).ToDictionary());
        // This field makes the call exceed the value size limit, so the call is never sent to the shard owner.
        fields["large"] = new byte[1_040_000];
        await AssertDeniedAsync(() => App.HashSetAsync("private:tree", fields), "outside the key prefixes");
        await AssertDeniedAsync(() => fixture.Reader.HashSetAsync("app:tree", fields), "may only read");
    }

    [Fact]
    public async Task Transaction_locks_nothing_when_a_key_is_forbidden_or_too_long()
    {
        var chosen = (await App.RunAsync("app:untouched", Operation.Put([1]), null, default)).Chosen;
        var write = new Txn().Then(TxnOperation.Delete("app:untouched"));
        // A new client does not know its rights when the transaction starts.
        await using var created = FirecloudClient.Create(
            [fixture.Cluster.GetEndpoint(0)],
            new() { Secret = TestSecrets.Clients }
        );
        foreach (var client in new[] { created, App })
        {
            await AssertDeniedAsync(
                () => client.ExecuteAsync(write.Copy().If(TxnCondition.Exists("private"))),
                "private is outside"
            );
            await AssertDeniedAsync(
                () => client.ExecuteAsync(write.Copy().Else(TxnOperation.Delete("private"))),
                "private is outside"
            );
            await AssertDeniedAsync(
                () => client.ExecuteAsync(write.Copy().If(TxnCondition.LockHeld("private", "0"))),
                "private is outside"
            );
        }
        await AssertDeniedAsync(() => fixture.Reader.ExecuteAsync(write), "this client may only read");
        await Assert.ThrowsAsync<FirecloudRefusedException>(() =>
            App.ExecuteAsync(write.Copy().Then(TxnOperation.Get("app:".PadRight(2000))))
        );
        // The version is unchanged, which proves that no transaction locked the key.
        Assert.Equal(chosen, (await App.RunAsync("app:untouched", Operation.Get, null, default)).Chosen);
        Assert.False((await App.ExecuteAsync(write.Copy().If(TxnCondition.LockHeld("app:lock", "0")))).Succeeded);
    }

    [Fact]
    public async Task Node_refuses_unauthorized_transaction_steps_when_the_client_skips_its_permission_check()
    {
        var held = new TransactionLock(new TransactionId(1, 1), default, 1, 1);
        Operation[] steps =
        [
            TransactionStep.CreateLock(held, 1),
            TransactionStep.CreateFinish(held.Id, null),
            TransactionStep.CreatePeek(1),
            new CheckOperation(default),
        ];
        foreach (var step in steps)
            await AssertDeniedAsync(() => App.CallAsync("private", step, r => r, default), "prefixes of user app");
        await AssertDeniedAsync(() => fixture.Reader.CallAsync("shared", steps[0], r => r, default), "may only read");
        var settlement = new CheckOperation(default, settlesKey: true);
        await AssertDeniedAsync(() => fixture.Reader.CallAsync("shared", settlement, r => r, default), "may only read");
    }

    [Fact]
    public async Task Read_only_client_reads_consistent_snapshots_while_the_keys_change()
    {
        var increment = new Txn().Then(TxnOperation.Increment("app:left"), TxnOperation.Increment("app:right"));
        var writes = Task.WhenAll(Enumerable.Range(0, 20).Select(_ => App.WithTimeout(Timeout).ExecuteAsync(increment)));
        do
        {
            var entries = await fixture.Reader.WithTimeout(Timeout).SnapshotAsync(["app:left", "app:right"]);
            Assert.Equal(entries[0]?.Text, entries[1]?.Text);
        } while (!writes.IsCompleted);
        await writes;
    }

    [Fact]
    public async Task Transaction_of_a_client_is_audited_with_its_written_keys()
    {
        using var inbox = Inbox.Create(fixture.Cluster.System(0));
        foreach (var node in fixture.Cluster.RunningNodes)
            fixture.Cluster.System(node).EventStream.Subscribe(inbox.Receiver, typeof(Info));
        await App.ExecuteAsync(
            new Txn().If(TxnCondition.Absent("app:t0")).Then(TxnOperation.Put("app:t1", "v"), TxnOperation.Put("app:t2", "v"))
        );
        while (
            $"{((Info)inbox.Receive(Timeout)).Message}" is var text
            && !text.EndsWith(" Transaction app:t1 app:t2", StringComparison.Ordinal)
        )
            Assert.DoesNotMatch("app:t0|txn", text);
    }

    [Fact]
    public void Audit_log_records_a_commit_once_and_separately_logs_writes_that_match_no_logged_commit()
    {
        var log = new RecordingLog(fixture.Cluster.System(0));
        var audit = new ClientWriteAudit(fixture.Cluster.System(0), log);
        var (id, slot) = (new TransactionId(7, 1), TransactionKeys.ForSlot(7));
        TransactionWrite[] writes =
        [
            .. "abc".Select(key => new TransactionWrite(new Key([(byte)key]), default, [1], default, 0, 0)),
        ];
        var commit = Operation.CompareAndSet(Make.Version(1, 1), new CommitRecord(1, writes[..2]).Encode());
        End(slot, Operation.Put(CommitRecord.Empty));
        End(writes[0].Key, TransactionStep.CreateLock(new TransactionLock(id, default, 1, 1), 1));
        End(writes[0].Key, TransactionStep.CreateFinish(id, null));
        End(slot, commit, outcome: Outcome.NotMatched);
        End(slot, commit, outcome: Outcome.Conflict);
        End(slot, commit, outcome: Outcome.TooLarge);
        End(slot, commit);
        foreach (var write in writes.Append(writes[0]))
            End(write.Key, TransactionStep.CreateFinish(id, write));
        End(slot, Operation.Put(CommitRecord.Empty), ReplyStatus.Denied);
        Assert.Equal(
            ["ran Transaction a b", "ran Transaction.Finish c", "ran Transaction.Finish a", "was refused Transaction"],
            log.Lines.Select(line => line.Split(' ', 6)[5])
        );

        void End(Key key, Operation operation, ReplyStatus status = ReplyStatus.Done, Outcome outcome = Outcome.Applied)
        {
            var gateway = new GatewayPeer(1, new Requester("address", "app", IsTrusted: false), new ReplyTarget("client"), 0);
            var reply = new Reply
            {
                Id = Make.Id(1),
                Attempt = 1,
                Status = status,
                Outcome = outcome,
            };
            audit.OnRequestEnded(new RemoteRequest(gateway, Make.Request(1, operation) with { Key = key }, 0), reply);
        }
    }

    [Fact]
    public async Task Read_only_client_cannot_write_lock_or_delete()
    {
        await fixture.Cluster.PutAsync(0, "shared", "v");
        await AssertDeniedAsync(() => fixture.Reader.PutAsync("shared", "w"), "may only read");
        await AssertDeniedAsync(() => fixture.Reader.LockAsync("shared"), "may only read");
        await AssertDeniedAsync(() => fixture.Reader.DeletePrefixAsync("shared"), "may only read");
        Assert.Equal("v", (await fixture.Reader.GetAsync("shared"))!.Text);
    }

    [Fact]
    public async Task Client_has_no_rights_when_its_secret_belongs_to_no_configured_user()
    {
        var (client, node) = (fixture.Unlisted, fixture.Cluster.GetEndpoint(0));
        const string Remedy = "Add \"unlisted - read|write";
        await AssertDeniedAsync(() => client.GetAsync("k"), Remedy);
        await AssertDeniedAsync(() => client.PutAsync("k", "v"), Remedy);
        await AssertDeniedAsync(() => client.GetPageAsync(KeyRange.All, 1), Remedy);
        await AssertDeniedAsync(() => client.WatchAsync("").FirstAsync().AsTask(), Remedy);
        await AssertDeniedAsync(() => client.StatusAsync(node, Timeout), Remedy);
        Assert.True(await ForwardStatusAsync(client) is AdminReply { IsDenied: true });
    }

    [Fact]
    public async Task Range_read_of_commit_records_or_statistics_is_denied_without_admin_rights()
    {
        var slots = new RangeRequest(KeyInterval.All, 1, 30_000) { ReadsReservedKeys = true };
        foreach (var request in new[] { slots, RangeRequest.ForStatistics(30_000) })
            Assert.Equal(RefusalCode.PermissionDenied, (await App.Ranges.ReadAsync(request, default)).Refusal?.Reason);
    }

    [Fact]
    public async Task Range_read_in_Merkle_leaf_order_is_denied_to_an_ordinary_client()
    {
        var request = new RangeRequest(KeyInterval.All, 1, 30_000) { InLeafOrder = true };
        Assert.Equal(RefusalCode.PermissionDenied, (await App.Ranges.ReadAsync(request, default)).Refusal?.Reason);
    }

    [Fact]
    public async Task Scan_and_watch_of_all_keys_omit_the_keys_of_other_users()
    {
        await fixture.Cluster.PutAsync(0, "aaa", "v");
        await App.PutAsync("app:listed", "v");
        Assert.All(await App.KeysAsync(KeyRange.All).ToListAsync(), AssertOwnKey);
        // An unrestricted watch of the same prefix must not share its changes with the restricted one.
        using var stop = new CancellationTokenSource(Timeout);
        await using var all = fixture.Reader.WatchAsync("", cancellationToken: stop.Token).GetAsyncEnumerator(stop.Token);
        await ReadUntilAsync(all, e => e.Kind == WatchEventKind.CaughtUp);
        await using var own = App.WatchAsync("", cancellationToken: stop.Token).GetAsyncEnumerator(stop.Token);
        var events = await ReadUntilAsync(own, e => e.Kind == WatchEventKind.CaughtUp);
        await fixture.Cluster.PutAsync(0, "hidden", "v");
        await ReadUntilAsync(all, e => $"{e.Key}" == "hidden");
        await App.PutAsync("app:last", "v");
        var options = new WatchOptions { ResumeAfter = events[^1].ResumeToken };
        events.AddRange(await ReadUntilAsync(own, e => $"{e.Key}" == "app:last"));
        await using var resumed = App.WatchAsync("", options, stop.Token).GetAsyncEnumerator(stop.Token);
        events.AddRange(await ReadUntilAsync(resumed, e => $"{e.Key}" == "app:last"));
        Assert.All(events.Where(e => e.Kind is WatchEventKind.Set or WatchEventKind.Deleted).Select(e => e.Key), AssertOwnKey);
    }

    [Theory]
    [InlineData("", "", "a: b:")]
    [InlineData("a", "", "a:")]
    [InlineData("a:x", "", "")]
    [InlineData("", "a:x b c", "b: a:x")]
    [InlineData("", "c", null)]
    [InlineData("c", "", null)]
    public void Watch_is_narrowed_to_the_key_prefixes_of_the_caller(string prefix, string filter, string? expected)
    {
        var caller = new Caller(new Principal("user", AccessLevel.Read, ToBytes("a: b:")), default);
        var request = new WatchRequest(Encoding.UTF8.GetBytes(prefix), 0, 0, null) { Filter = ToBytes(filter) };
        var denial = caller.Restrict(ref request);
        Assert.Equal(expected, denial is null ? string.Join(' ', request.Filter.Select(Encoding.UTF8.GetString)) : null);

        static byte[][] ToBytes(string words) =>
            [.. words.Split(' ', StringSplitOptions.RemoveEmptyEntries).Select(Encoding.UTF8.GetBytes)];
    }

    [Fact]
    public async Task Status_hides_the_client_list_from_a_client_even_when_the_request_is_forwarded()
    {
        await App.StatusAsync(fixture.Cluster.GetEndpoint(1), Timeout);
        Assert.NotEmpty((await fixture.Cluster.Node(1).StatusAsync(Timeout)).Clients);
        Assert.Empty((await App.StatusAsync(fixture.Cluster.GetEndpoint(1), Timeout)).Clients);
        Assert.Empty(NodeStatus.FromJson(Assert.IsType<StatusReply>(await ForwardStatusAsync(App)).Json)!.Clients);
    }

    [Fact]
    public async Task Audit_log_records_the_writes_of_a_client_under_its_user()
    {
        using var inbox = Inbox.Create(fixture.Cluster.System(0));
        foreach (var node in fixture.Cluster.RunningNodes)
            fixture.Cluster.System(node).EventStream.Subscribe(inbox.Receiver, typeof(Info));
        await App.GetAsync("app:audited");
        await App.PutAsync("app:audited\n x", "hidden");
        Assert.Matches(@"Audit: app at 127\.0\.0\.1:\d+ ran Put app:audited\\n\\x20x$", ReadEntry("app:audited"));
        await AssertDeniedAsync(() => App.TryLockAsync(new string('j', 200)), "outside");
        Assert.Matches(@"Audit: app at \S+ was refused Lock\.\S+ j{128}…$", ReadEntry("jjj"));
        await App.DeletePrefixAsync("app:gone");
        Assert.Matches(@"Audit: app at \S+ started DeletePrefix app:gone$", ReadEntry("app:gone"));
        await AssertDeniedAsync(() => fixture.Reader.DeletePrefixAsync("kept"), "may only read");
        Assert.Matches(@"Audit: reader at \S+ was refused DeletePrefix kept$", ReadEntry("kept"));

        string ReadEntry(string key) =>
            $"{((Info)inbox.Receive(Timeout)).Message}" is var text && text.Contains(key, StringComparison.Ordinal)
                ? text
                : ReadEntry(key);
    }

    [Theory]
    [InlineData(true, "billing")]
    [InlineData(false, "10.0.0.9")]
    public void Caller_is_identified_by_secret_or_source_address_and_not_by_claimed_host_name(bool hasSecret, string name)
    {
        var secrets = hasSecret ? $"firecloud.security.secrets = [\"{TestSecrets.Members}\"]" : "";
        var config = $"firecloud {{ members = [\"127.0.0.1:1\"], votes = [1], node = 0 }}\n{secrets}";
        var settings = NodeSettings.From(FirecloudNode.SystemConfig(config));
        var system = fixture.Cluster.System(0);
        var node = new NodeContext(settings, null, 1, NoLogger.Instance, TimeProvider.System);
        foreach (var host in new[] { $"invented-{hasSecret}", $"another-{hasSecret}" })
        {
            var address = new Address("akka.udp", "client", host, 1);
            PeerDirectory.For(system).Add(new PeerIdentity(address, -1, hasSecret ? name : null) { SourceAddress = "10.0.0.9" });
            Assert.Equal(name, Caller.Identify(node, system, new Sender(address), new Frame(default))!.Value.Requester.Principal);
        }
    }

    [Fact]
    public void Caller_at_a_member_address_is_treated_as_a_member_only_if_it_has_the_cluster_secret()
    {
        var config = $"firecloud {{ members = [\"127.0.0.1:1\", \"node5:2\"], votes = [2, 1], node = 0 }}\n";
        var secrets = $"firecloud.security.secrets = [\"{TestSecrets.Members}\"]";
        var settings = NodeSettings.From(FirecloudNode.SystemConfig(config + secrets));
        var (system, sender) = (fixture.Cluster.System(0), new Sender(new Address("akka.udp", "firecloud", "node5", 2)));
        var node = new NodeContext(settings, null, 1, NoLogger.Instance, TimeProvider.System);
        node.Shared.ResolvePeer = (_, _) => Peer.Vacant with { Coordinator = sender };
        Assert.Null(Identify(mayBeFromClient: false));
        PeerDirectory.For(system).Add(new PeerIdentity(sender.Path.Address, -1, "unlisted"));
        Assert.All([true, false], viaRouter => Assert.Equal(AccessLevel.None, Identify(viaRouter)!.Value.Principal.Level));
        PeerDirectory.For(system).Add(new PeerIdentity(sender.Path.Address, 1, null));
        Assert.Null(Identify(mayBeFromClient: true));
        Assert.True(Identify(mayBeFromClient: false)!.Value.IsMember);

        Caller? Identify(bool mayBeFromClient) =>
            Caller.Identify(node, system, sender, new Frame(default) { MayBeFromClient = mayBeFromClient });
    }

    [Fact]
    public async Task Node_ignores_request_metrics_reported_by_a_client_without_rights()
    {
        var system = fixture.Cluster.System(0);
        foreach (var (name, kind) in new[] { ("unlisted", OperationKind.Put), ("reader", OperationKind.Delete) })
        {
            var address = new Address("akka.udp", "client", $"reporting-{name}", 1);
            PeerDirectory.For(system).Add(new PeerIdentity(address, -1, name));
            var report = new RequestReport([
                .. Enumerable.Repeat(new CompletedRequest(kind, ResultKind.Unknown, default, 1), 50),
            ]);
            var frame = new Frame(new Codec(2, 1).Encode(report));
            system.ActorSelection($"/user/{ActorNames.Node}/{ActorNames.Clients}").Tell(frame, new Sender(address));
        }
        await fixture.Cluster.UntilAsync(0, _ => HasReport("Delete"));
        Assert.False(HasReport("Put"));

        bool HasReport(string kind) => fixture.Cluster.Node(0).Counters.Operations.Any(o => o.Kind == kind && o.Unknown >= 50);
    }

    [Fact]
    public void Audit_log_summarizes_the_refusals_of_a_client_when_they_exceed_the_rate_limit()
    {
        var system = fixture.Cluster.System(0);
        var log = new RecordingLog(system);
        var audit = new ClientWriteAudit(system, log);
        audit.OnTick(0);
        for (var i = 0; i < AuditWriter.MaxRefusalsPerPrincipal + 7; i++)
            End("flooder", ReplyStatus.Denied);
        End("flooder", ReplyStatus.Done);
        End("other", ReplyStatus.Denied);
        audit.OnTick(AuditWriter.IntervalMs - 1);
        Assert.Equal(AuditWriter.MaxRefusalsPerPrincipal + 2, log.Lines.Count);
        log.Lines.Clear();
        audit.OnTick(AuditWriter.IntervalMs);
        Assert.Matches(@"flooder at \S+ was refused 7 more writes$", Assert.Single(log.Lines));
        End("flooder", ReplyStatus.Denied);
        Assert.Equal(2, log.Lines.Count);

        void End(string principal, ReplyStatus status)
        {
            var gateway = new GatewayPeer(1, new Requester("address", principal, IsTrusted: false), new ReplyTarget("client"), 0);
            var reply = new Reply
            {
                Id = Make.Id(1),
                Attempt = 1,
                Status = status,
            };
            audit.OnRequestEnded(new RemoteRequest(gateway, Make.Request(1, Make.Put("v")), 0), reply);
        }
    }

    [Fact]
    public void PeerDirectory_returns_no_identity_for_a_host_name_claimed_by_peers_with_different_secrets()
    {
        var (directory, address) = (new PeerDirectory(), new Address("akka.udp", "client", "app-host", 1));
        var attacker = new PeerIdentity(address, -1, "reader");
        directory.Add(attacker);
        directory.Add(new PeerIdentity(address, -1, "app"));
        Assert.Null(directory.Find(address));
        directory.Remove(attacker); // The attacker's frames may still be in a mailbox.
        Assert.Null(directory.Find(address));
    }

    [Fact]
    public void User_without_a_password_cannot_log_in()
    {
        var user = fixture.Cluster.Node(0).Settings.Security.Users[0];
        Assert.DoesNotContain(user.Passwords, hash => hash.Matches("-"u8));
    }

    private static void AssertOwnKey(StoreKey key) => Assert.StartsWith("app:", $"{key}", StringComparison.Ordinal);

    private static async Task AssertDeniedAsync(Func<Task> operation, string message)
    {
        // The outcome of a write is unknown if the client suspects a slow node and sends a second attempt.
        var failure = await Assert.ThrowsAnyAsync<FirecloudException>(() => operation().WaitAsync(Timeout));
        for (var retries = 0; failure.IsOutcomeUnknown && retries < 10; retries++)
            failure = await Assert.ThrowsAnyAsync<FirecloudException>(() => operation().WaitAsync(Timeout));
        var refusal = Assert.IsType<FirecloudRefusedException>(failure);
        Assert.Equal(RefusalReason.PermissionDenied, refusal.Reason);
        Assert.Contains(message, refusal.Message, StringComparison.Ordinal);
    }

    private static async Task<List<WatchEvent>> ReadUntilAsync(IAsyncEnumerator<WatchEvent> watch, Predicate<WatchEvent> isLast)
    {
        var events = new List<WatchEvent>();
        while ((events.Count == 0 || !isLast(events[^1])) && await watch.MoveNextAsync())
            events.Add(watch.Current);
        return events;
    }

    private Task<object> ForwardStatusAsync(FirecloudClient client)
    {
        var request = new ForwardRequest(fixture.Cluster.GetEndpoint(1), new Codec(2, 1).Encode(new StatusRequest()));
        return client.Nodes.RequestAsync(fixture.Cluster.GetEndpoint(0), ActorNames.Clients, request, Timeout);
    }

    /// <summary>A cluster of two nodes with one client for each kind of user.</summary>
    public sealed class Fixture : IAsyncLifetime
    {
        private const string Settings = $$"""
            akka { loglevel = INFO, stdout-loglevel = OFF, loggers = [] }
            firecloud.security.secrets = ["{{TestSecrets.Members}}"]
            firecloud.security.client-secrets = [
              { name = app, secret = "{{TestSecrets.Clients}}" },
              { name = reader, secret = "{{TestSecrets.Old}}" },
              { name = unlisted, secret = "{{TestSecrets.Other}}" }
            ]
            firecloud { security.audit = writes, security.users = ["app - admin app:", "reader - read"] }
            """;

        internal InProcessCluster Cluster { get; private set; } = null!;

        internal FirecloudClient App { get; private set; } = null!;

        internal FirecloudClient Reader { get; private set; } = null!;

        internal FirecloudClient Unlisted { get; private set; } = null!;

        public async Task InitializeAsync()
        {
            Cluster = await InProcessCluster.StartAsync([2, 1], Settings);
            App = await ConnectAsync(TestSecrets.Clients);
            Reader = await ConnectAsync(TestSecrets.Old);
            Unlisted = await ConnectAsync(TestSecrets.Other);
        }

        public async Task DisposeAsync()
        {
            await Task.WhenAll(new[] { App, Reader, Unlisted }.Select(client => client.DisposeAsync().AsTask()));
            await Cluster.DisposeAsync();
        }

        private Task<FirecloudClient> ConnectAsync(string secret) =>
            FirecloudClient.ConnectAsync([Cluster.GetEndpoint(0)], new FirecloudClientOptions { Secret = secret });
    }

    private sealed class RecordingLog(ActorSystem system) : LoggingAdapterBase(system.Settings.LogFormatter)
    {
        public List<string> Lines { get; } = [];

        public override bool IsDebugEnabled => true;

        public override bool IsInfoEnabled => true;

        public override bool IsWarningEnabled => true;

        public override bool IsErrorEnabled => true;

        protected override void NotifyLog(LogLevel logLevel, object message, Exception? cause = null) => Lines.Add($"{message}");
    }

    private sealed class Sender(Address address) : MinimalActorRef
    {
        public override ActorPath Path { get; } = new RootActorPath(address) / "user" / "client";

        public override IActorRefProvider Provider => throw new NotSupportedException();
    }
}
