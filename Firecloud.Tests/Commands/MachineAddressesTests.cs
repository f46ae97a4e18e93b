using Akka.Configuration;
using Firecloud.Host.Commands.Node;
using Xunit;

namespace Firecloud.Tests.Commands;

public sealed class MachineAddressesTests
{
    [Theory]
    [InlineData("wildcard", "0.0.0.0")]
    [InlineData("wildcard", "[::]:8808")]
    [InlineData("multicast", "224.0.0.1")]
    [InlineData("multicast", "[ff02::1]")]
    [InlineData("broadcast", "255.255.255.255")]
    [InlineData("link-local", "[fe80::1]")]
    [InlineData("not a valid", "*")]
    [InlineData("not a valid", "0")]
    [InlineData("not a valid", "010.0.0.1")]
    [InlineData("not a valid", "10.0.0.256")]
    [InlineData("more than once", "localhost", "127.0.0.1")]
    [InlineData("more than once", "a.example", "A.example.")]
    [InlineData("more than once", "[fd00::1]", "[fd00:0::1]")]
    [InlineData("loopback", "10.0.0.1", "127.0.0.1")]
    [InlineData("IPv4 or IPv6", "10.0.0.1", "[fd00::1]")]
    public void Parse_rejects_addresses_that_cannot_form_a_cluster(string error, params string[] machines) =>
        Assert.Contains(
            error,
            Assert.Throws<ConfigurationException>(() => MachineAddresses.Parse(machines)).Message,
            StringComparison.Ordinal
        );
}
