// Verifies that a node rejects invalid settings with an error that states the key, the value, the limit and the remedy.
using System.Text;
using Akka.Configuration;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Common.Runtime;
using Firecloud.Protocol.Cluster;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Tests.Protocol;
using Xunit;

namespace Firecloud.Tests.Settings;

public class NodeSettingsTests
{
    private const string ValidConfig = """
        firecloud { members = ["a:1", "b:2", "c:3", "d:4"], node = 1 }
        """;

    [Fact]
    public void Protocol_tests_use_the_default_limits_of_the_proposer() =>
        Assert.Equal(OwnerHarness.ProductionLimits, Read("firecloud.advanced.coordinator.memory = 256 MiB").Proposer);

    [Theory, InlineData("key = 512, value = 2048", 512, 2048), InlineData("key = 4 B, value = 4k", 4, 4096)]
    public void Size_needs_no_unit_if_it_can_only_mean_bytes(string settings, int keyBytes, int valueBytes)
    {
        var limits = Read($"firecloud.limits {{ {settings} }}").Limits;
        Assert.Equal((keyBytes, valueBytes), (limits.MaxKeyBytes, limits.MaxValueBytes));
    }

    [Fact]
    public void Key_cache_grows_with_the_machine_unless_it_is_configured()
    {
        var scale = MemoryPlan.OnDisk.CacheScale;
        var limits = Read("").Proposer;
        Assert.Equal((100_000 * scale, scale), (limits.MaxCachedKeys, limits.CacheScale));
        Assert.Equal(500, Read("firecloud.advanced.coordinator.max-cached-keys = 500").Proposer.MaxCachedKeys);
    }

    [Fact]
    public void Compaction_rate_grows_with_the_processor_count_unless_it_is_configured()
    {
        Assert.Equal((64L << 20) * Environment.ProcessorCount, Read("").Storage.StoreOptions.CompactionBytesPerSecond);
        Assert.Equal(0, Read("firecloud.advanced.storage.compaction-rate = 0").Storage.StoreOptions.CompactionBytesPerSecond);
    }

    [Theory]
    [InlineData(1, 16_384, 1)]
    [InlineData(2, 16_384, 1)]
    [InlineData(4, 16_384, 2)]
    [InlineData(64, 16_384, 4)]
    [InlineData(64, 192, 1)]
    public void Parallel_compactions_are_limited_by_processor_count_and_memory(int processors, long memoryMiB, int compactions) =>
        Assert.Equal(compactions, StorageSettings.GetParallelCompactions(processors, memoryMiB << 20));

    [UnixFact("symbolic links")]
    public void StorageSettings_follows_symbolic_links_to_the_data_directory()
    {
        var root = Directory.CreateTempSubdirectory("firecloud-").FullName;
        try
        {
            var disk = Path.Combine(root, "disk", "node");
            foreach (var directoryPath in new[] { disk, disk + ".damaged-1" })
                Directory.CreateDirectory(directoryPath);
            Directory.CreateSymbolicLink(Path.Combine(root, "first"), disk + "/");
            Directory.CreateSymbolicLink(Path.Combine(root, "second"), Path.Combine(root, "first"));
            foreach (var name in new[] { "disk/node", "disk/node/", "first", "second/" })
            {
                var storage = Read($"firecloud.storage.data-dir = \"{root}/{name}\"").Storage;
                Assert.Equal(disk, storage.DataDirectory);
                Assert.Equal(disk + ".damaged-1", Assert.Single(storage.GetMovedAsideDirectories()));
            }
        }
        finally
        {
            Directory.Delete(root, recursive: true);
        }
    }

    [Fact]
    public void NodeSettings_uses_the_defaults_for_omitted_settings()
    {
        var settings = Read("");
        Assert.Equal(
            (1, 4, 256, 5, 3),
            (
                settings.Self,
                settings.Configuration.Members.Count,
                settings.Configuration.Shards,
                settings.Configuration.Votes.Total,
                settings.Configuration.Votes.Quorum
            )
        );
        Assert.Equal(
            (1024, 1 << 20, 5000),
            (settings.Limits.MaxKeyBytes, settings.Limits.MaxValueBytes, settings.RequestTimeoutMs)
        );
        Assert.Equal(
            new GatewayLimits(16384, 1500, 20, 300)
            {
                MaxBatches = 1,
                MaxPendingBytes = 128 << 20,
                WindowBytes = GatewayLimits.DefaultWindowBytes,
            },
            settings.Gateway
        );
        Assert.Equal(settings.Gateway, FirecloudClientOptions.GatewayLimits);
        Assert.Equal(new Member("b", 2), settings.Address);
    }

    [Theory]
    [InlineData(
        "firecloud.gateway.quorumgrace = 1 s",
        "firecloud.gateway.quorumgrace is not a Firecloud setting",
        "Did you mean firecloud.advanced.gateway.quorum-grace?"
    )]
    [InlineData("firecloud.vote = [2,1,1,1]", "firecloud.vote is not a Firecloud setting", "Did you mean firecloud.votes?")]
    [InlineData(
        "firecloud.gateway.max-pendin = 5",
        "firecloud.gateway.max-pendin is not a Firecloud setting",
        "Did you mean firecloud.advanced.gateway.max-pending?"
    )]
    [InlineData("firecloud.security.require-clients-user = on", "firecloud.security.require-clients-user", "setting. See docs")]
    [InlineData("firecloud.limits = 5", "firecloud.limits = 5", "expected a section")]
    [InlineData(
        "firecloud.votes = [0,0,0,0]",
        "firecloud.votes = [0, 0, 0, 0]",
        "no quorum exists. Give at least one member a vote"
    )]
    [InlineData(
        "firecloud.votes = [2,-1,1,1]",
        "firecloud.votes = [2, -1, 1, 1]",
        "-1 votes, but the number must be between 0 and 100"
    )]
    [InlineData(
        "firecloud.votes = [2,101,1,1]",
        "firecloud.votes = [2, 101, 1, 1]",
        "101 votes, but the number must be between 0 and 100"
    )]
    [InlineData(
        "firecloud.votes = [2,1,1]",
        "firecloud.votes = [2, 1, 1]",
        "4 members but 3 vote counts. Specify one vote count per member"
    )]
    [InlineData("firecloud.votes = [2,1,1,1,1]", "firecloud.votes", "4 members but 5 vote counts")]
    [InlineData("firecloud.votes = [1,1,1,1,1,1,1,1,1]", "firecloud.votes", "must have between 1 and 8")]
    [InlineData("firecloud.votes = [x]", "firecloud.votes = ", "Use a list of integers, for example [2, 1, 1, 1]")]
    [InlineData("firecloud.members = []", "firecloud.members = []", "List every member as host:port, in the same order")]
    [InlineData(
        "firecloud.members = [\"a:1\", \"b:2\", \"A:1\", \"d:4\"]",
        "firecloud.members = ",
        "Two members have the address a:1"
    )]
    [InlineData("firecloud.members = [\"a:1\", \"b:2\", \"c\", \"d:4\"]", "firecloud.members = \"c\"", "Use the form host:port")]
    [InlineData(
        "firecloud.members = [\"a:1\", \"b:0\", \"c:3\", \"d:4\"]",
        "firecloud.members = \"b:0\"",
        "Specify a port from 1 to 65535"
    )]
    [InlineData(
        "firecloud.members = [\"a:1\", \":2\", \"c:3\", \"d:4\"]",
        "firecloud.members = \":2\"",
        "Use the form host:port"
    )]
    [InlineData("firecloud.node = -1", "firecloud.node = -1", "Specify this node's index in the member list, from 0 to 3")]
    [InlineData("firecloud.node = 4", "firecloud.node = 4", "There are 4 members, so the allowed range is 0 to 3")]
    [InlineData("firecloud.node = 8", "firecloud.node = 8", "out of range. The allowed range is -1 to 7")]
    [InlineData("firecloud.node = one", "firecloud.node = one", "Expected a number from -1 to 7")]
    [InlineData("firecloud.shards = 0", "firecloud.shards = 0", "allowed range is 1 to 16384")]
    [InlineData("firecloud.shards = 16385", "firecloud.shards = 16385", "allowed range is 1 to 16384")]
    [InlineData("firecloud.storage.kind = disc", "firecloud.storage.kind = disc", "must be disk or memory")]
    [InlineData("firecloud.storage.data-dir = null", "firecloud.storage.data-dir = null", "expected a string")]
    [InlineData(
        "akka.remote.firecloud-udp.secret = []",
        "akka.remote.firecloud-udp.secret is not a Firecloud setting",
        "Did you mean firecloud.security.secrets?"
    )]
    [InlineData("firecloud.storage.data-dir = \"\"", "firecloud.storage.data-dir = ", "Specify a directory")]
    [InlineData("firecloud.storage.caches = [\"*/all-keys\"]", "firecloud.storage.caches = \"*/all-keys\"", "a prefix")]
    [InlineData("firecloud.storage.caches = [\"a*/all\"]", "firecloud.storage.caches = \"a*/all\"", "Only /all-keys may follow")]
    [InlineData("firecloud.storage.block-cache = 1 KiB", "firecloud.storage.block-cache = 1024 B", "1048576 B to")]
    [InlineData(
        "firecloud.advanced.storage.reserve = 1 MiB",
        "firecloud.advanced.storage.reserve = 1048576 B",
        "at least 3 times the write buffer size (100663296 B)"
    )]
    [InlineData(
        "firecloud.advanced.storage.scrub-rate = 1 KiB",
        "firecloud.advanced.storage.scrub-rate = 1024 B",
        "0, or at least 1048576 B"
    )]
    [InlineData(
        "firecloud.advanced.storage.write-buffer = 1 KiB",
        "firecloud.advanced.storage.write-buffer = 1024 B",
        "1048576 B to"
    )]
    [InlineData("firecloud.advanced.storage.compaction-rate = 1 KiB", "compaction-rate = 1024 B", "0, or at least 1048576 B")]
    [InlineData("firecloud.limits.key = 0 B", "firecloud.limits.key = 0 B", "allowed range is 1 B to 65536 B")]
    [InlineData("firecloud.limits.value = 9 MiB", "firecloud.limits.value = 9437184 B", "allowed range is 1 B to 8388608 B")]
    [InlineData("firecloud.limits.value = 4", "firecloud.limits.value = 4:", "4 B, 4 KiB or 4 MiB")]
    [InlineData("firecloud.limits.value = 512", "firecloud.limits.value = 512:", "the unit is missing")]
    [InlineData("firecloud.limits.key = 4", "firecloud.limits.key = 4:", "the unit is missing")]
    [InlineData("firecloud.advanced.storage.reserve = 512", "reserve = 512:", "the unit is missing")]
    [InlineData("firecloud.limits.value = big", "firecloud.limits.value = big", "Expected a number from 1 B to 8388608 B")]
    [InlineData("firecloud.request-timeout = 9 ms", "firecloud.request-timeout = 9 ms", "allowed range is 10 ms to 600000 ms")]
    [InlineData("firecloud.request-timeout = infinite", "firecloud.request-timeout = infinite", "Expected a number from 10 ms")]
    [InlineData(
        "firecloud.advanced.gateway.max-pending = 0",
        "firecloud.advanced.gateway.max-pending = 0",
        "allowed range is 1 to 1000000"
    )]
    [InlineData(
        "firecloud.advanced.coordinator.max-gateways = 99999999999",
        "firecloud.advanced.coordinator.max-gateways = 99999999999",
        "allowed range is 16 to 10000000"
    )]
    [InlineData(
        "firecloud.advanced.frame-size = 2 MiB",
        "firecloud.advanced.frame-size = 2097152 B",
        "allowed range is 1024 B to 1048576 B"
    )]
    [InlineData("firecloud.kv739 = perhaps", "firecloud.kv739 = perhaps", "Expected on or off")]
    public void NodeSettings_rejects_an_invalid_setting_with_an_actionable_error(
        string setting,
        string expectedProblem,
        string remedy
    )
    {
        var e = Assert.ThrowsAny<ConfigurationException>(() => Read(setting));
        Assert.Contains(expectedProblem, e.Message, StringComparison.Ordinal);
        Assert.Contains(remedy, e.Message, StringComparison.Ordinal);
        Assert.Equal(
            e.Message,
            Assert.ThrowsAny<ConfigurationException>(() => FirecloudNode.SystemConfig(Parse(setting))).Message
        );
    }

    [Fact]
    public void Settings_fingerprint_depends_only_on_cluster_wide_settings()
    {
        var fingerprints = new[]
        {
            Read(""),
            Read("firecloud.shards = 128"),
            Read("firecloud.votes = [1,1,1,2]"),
            Read("firecloud.members = [\"b:2\", \"a:1\", \"c:3\", \"d:4\"]"),
        }
            .Select(s => ClusterBootstrap.GetFingerprint(s.Configuration))
            .ToList();
        Assert.Equal(fingerprints.Count, fingerprints.Distinct().Count());
        Assert.Equal(
            fingerprints[0],
            ClusterBootstrap.GetFingerprint(Read("firecloud.node = 3\nfirecloud.request-timeout = 1 s").Configuration)
        );
    }

    [Fact]
    public void SystemConfig_merges_the_node_address_with_the_user_settings()
    {
        var config = FirecloudNode.SystemConfig(Parse("akka.remote.firecloud-udp.advanced.max-peers = 17"));
        Assert.Equal(
            ("b", 2, 17),
            (
                config.GetString("akka.remote.firecloud-udp.hostname"),
                config.GetInt("akka.remote.firecloud-udp.port"),
                config.GetInt("akka.remote.firecloud-udp.advanced.max-peers")
            )
        );
        Assert.Equal(["a:1", "b:2", "c:3", "d:4"], config.GetStringList("akka.remote.firecloud-udp.members"));
        Assert.Equal("remote", config.GetString("akka.actor.provider"));
    }

    [Theory]
    [InlineData("", "The key is empty")]
    [InlineData("0123456789x", "The key has 11 bytes, but the limit is 10 (firecloud.limits.key)")]
    [InlineData("\0firecloud\0", "the limit is 10")]
    [InlineData("ok", null)]
    public void SizeLimits_reports_a_violation_with_the_name_of_the_setting(string key, string? expectedError)
    {
        var limits = new SizeLimits(10, 20);
        var violation = limits.Validate(Encoding.UTF8.GetBytes(key), 0, allowReservedKeys: true);
        if (expectedError is null)
            Assert.Null(violation);
        else
            Assert.Contains(expectedError, violation, StringComparison.Ordinal);
        Assert.Null(limits.Validate("k"u8, 20));
        Assert.Contains(
            "21 bytes, but the limit is 20 (firecloud.limits.value)",
            limits.Validate("k"u8, 21),
            StringComparison.Ordinal
        );
        Assert.Contains("reserved for internal use", limits.Validate(ReservedKeys.Create("x").Span, 0), StringComparison.Ordinal);
    }

    private static NodeSettings Read(string setting) => NodeSettings.From(Parse(setting));

    private static Config Parse(string setting) =>
        ConfigurationFactory.ParseString(setting).WithFallback(ConfigurationFactory.ParseString(ValidConfig));
}
