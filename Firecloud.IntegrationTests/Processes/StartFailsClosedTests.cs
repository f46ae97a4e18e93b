using System.Net;
using System.Net.Sockets;
using Akka.Actor;
using Akka.Configuration;
using Akka.Hosting;
using Akka.Remote;
using Firecloud.Actors.Node;
using Firecloud.Extensions;
using Firecloud.Hosting;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Firecloud.Transport;
using Firecloud.Transport.Settings;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>Checks that the node process and the client integrations do not start with unusable settings.</summary>
public sealed class StartFailsClosedTests : IDisposable
{
    [Fact]
    public void Embedded_node_names_the_cause_and_the_remedy_of_a_port_conflict()
    {
        using var occupied = new UdpClient(new IPEndPoint(IPAddress.Loopback, 0));
        var settings = $"""
            akka.loglevel = OFF
            akka.stdout-loglevel = OFF
            firecloud.members = ["{occupied.Client.LocalEndPoint}"]
            firecloud.votes = [1]
            firecloud.node = 0
            firecloud.storage.kind = memory
            """;
        using var services = new ServiceCollection()
            .AddAkka("app", akka => akka.WithFirecloudNode(settings))
            .BuildServiceProvider();
        Exception[] errors =
        [
            Assert.Throws<RemoteTransportException>(() => services.GetRequiredService<ActorSystem>().GetFirecloudNode()),
            Assert.Throws<RemoteTransportException>(() => AkkaOverUdp.CreateSystem("app", FirecloudNode.SystemConfig(settings))),
        ];
        var expected = $"UDP address {occupied.Client.LocalEndPoint} is already in use. Stop the process";
        Assert.All(errors, error => Assert.StartsWith(expected, error.Message, StringComparison.Ordinal));
    }

    private readonly string _file = Path.GetTempFileName();

    public void Dispose() => File.Delete(_file);

    [Theory]
    [InlineData("firecloud.security.users = \"app HASH write\"", null, "firecloud.security.users = ***: expected a list")]
    [InlineData("", "FIRECLOUD_SECRET_FILE", "FIRECLOUD_SECRET_FILE is empty")]
    [InlineData("", null, "--secret-file must not be empty", "--secret-file", "")]
    public async Task Node_rejects_bad_settings(string setting, string? emptyVariable, string expected, params string[] options)
    {
        await File.WriteAllTextAsync(
            _file,
            $"firecloud {{ members = [\"127.0.0.1:{FreePorts.Udp(1)[0]}\"], votes = [1], node = 0, storage.kind = memory }}\n{setting}\n"
        );
        var info = Command.Host(["--config", _file, .. options]);
        if (emptyVariable is not null)
            info.Environment[emptyVariable] = "";
        var run = await Command.RunAsync(info, maxDuration: TimeSpan.FromSeconds(15));
        Assert.True(run.ExitCode == 2 && run.Errors.Contains(expected, StringComparison.Ordinal), $"{run}");
    }

    [Theory]
    [InlineData("nodes = \"127.0.0.1:1\"", "akka.firecloud.nodes = 127.0.0.1:1: expected a list")]
    [InlineData("secret = [hidden]", "akka.firecloud.secret = [***]: expected a string")]
    [InlineData("secret = null", "akka.firecloud.secret = null: expected a string")]
    [InlineData("allow-insecure = perhaps", "akka.firecloud.allow-insecure = perhaps: cannot be parsed. Expected on or off")]
    public async Task SystemClient_rejects_a_setting_of_the_wrong_type(string setting, string expected)
    {
        var system = ActorSystem.Create("app", $"akka.firecloud {{\nnodes = [\"127.0.0.1:1\"]\n{setting}\n}}");
        try
        {
            Assert.Contains(expected, Assert.Throws<ConfigurationException>(system.Firecloud).Message, StringComparison.Ordinal);
        }
        finally
        {
            await system.Terminate();
        }
    }

    [Theory]
    [InlineData(HoconAddMode.Prepend, true)]
    [InlineData(HoconAddMode.Append, false)]
    [InlineData(HoconAddMode.Prepend, false)]
    public async Task WithFirecloudNode_applies_security_settings_that_are_configured_elsewhere(HoconAddMode mode, bool isFirst)
    {
        const string Secret = $"firecloud.security {{ secrets = [\"{TestSecrets.Members}\"], users = [] }}";
        var node =
            $"firecloud {{ members = [\"127.0.0.1:{FreePorts.Udp(1)[0]}\"], votes = [1], node = 0, storage.kind = memory }}";
        var builder = new HostApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        builder.Services.AddAkka("firecloud", akka =>
            _ = isFirst
                ? akka.AddHocon(Secret, mode).WithFirecloudNode(node)
                : akka.WithFirecloudNode(node).AddHocon(Secret, mode)
        );
        using var host = builder.Build();
        var error = await Record.ExceptionAsync(() => host.StartAsync());
        var system = host.Services.GetRequiredService<ActorSystem>();
        try
        {
            Assert.True(error is null, $"{error}");
            Assert.NotNull(Secrets.Read(system.GetFirecloudNode().System.Settings.Config));
            Assert.True(system.GetFirecloudNode().Settings is { Access.HasSecret: true, Security.HasUserList: true });
        }
        finally
        {
            await system.Terminate();
        }
    }

    [Theory]
    [InlineData("Nodes", "Firecloud:Nodes")]
    [InlineData("Nodes:1:0", "Firecloud:Nodes:1")]
    [InlineData("Secret:0", "Firecloud:Secret")]
    [InlineData("AllowInsecure", "Firecloud:AllowInsecure")]
    [InlineData("AllowInsecure:0", "Firecloud:AllowInsecure")]
    [InlineData("OperationTimeout", "Firecloud:OperationTimeout")]
    [InlineData("OperationTimeout:Seconds", "Firecloud:OperationTimeout")]
    public void AddFirecloud_rejects_a_setting_of_the_wrong_type(string key, string expected)
    {
        var values = new Dictionary<string, string?> { ["Firecloud:Nodes:0"] = "127.0.0.1:1", [$"Firecloud:{key}"] = "a:1" };
        using var services = new ServiceCollection()
            .AddSingleton<IConfiguration>(new ConfigurationBuilder().AddInMemoryCollection(values).Build())
            .AddFirecloud()
            .BuildServiceProvider();
        var error = Assert.Throws<InvalidOperationException>(() =>
            services.GetRequiredService<IOptions<FirecloudOptions>>().Value
        );
        Assert.Contains(expected, error.Message, StringComparison.Ordinal);
    }
}
