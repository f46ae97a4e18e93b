using Akka.Configuration;
using Firecloud.Host.Settings;
using Xunit;

namespace Firecloud.Tests.Commands;

/// <summary>Verifies that every part of a configuration file either takes effect or causes an error.</summary>
public sealed class ConfigFilesTests : IDisposable
{
    private readonly string _folder = Directory.CreateTempSubdirectory("firecloud-").FullName;

    public void Dispose() => Directory.Delete(_folder, recursive: true);

    [Theory]
    [InlineData(
        "firecloud {\n  storage {\n    kind = memory\n}",
        "line 1: the bracket opened on this line is never closed. Add the missing '}'"
    )]
    [InlineData("firecloud {\n}\n}", "line 3: unexpected '}' without a matching opening bracket")]
    [InlineData("firecloud {\n  votes = [1, 1\n}", "line 3: found '}', but expected ']' to close the bracket on line 2")]
    [InlineData("a = \"\"\"x\n\"\"\"\n}", "line 3: unexpected '}' without a matching opening bracket")]
    [InlineData("firecloud.node = ${?NODE}", "line 1: ${?NODE} is not supported")]
    [InlineData("firecloud.node = ${NODE}", "NODE")]
    [InlineData("akka.remote.firecloud-udp.secret = [a]", "Did you mean akka.remote.firecloud-udp.secrets?")]
    [InlineData("akka.logelvel = DEBUG", "Did you mean akka.loglevel?")]
    [InlineData("fireclod.node = 1", "unknown top-level key 'fireclod'")]
    public void What_would_not_be_read_as_it_was_meant_is_an_error(string text, string error)
    {
        var thrown = Assert.Throws<ConfigurationException>(() => Read(text));
        Assert.Contains(error, thrown.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("firecloud { node = 1 } # }", 1)]
    [InlineData("firecloud { node = 2 } // { [", 2)]
    [InlineData("firecloud { node = 3, storage.data-dir = \"a{node}}\\\"}\" }", 3)]
    [InlineData("mine = 4\nfirecloud.node = ${mine}", 4)]
    [InlineData("firecloud.node = 5\nakka { loglevel = INFO, actor.serializers.own = \"T\" }\nakka.cluster.roles = [a]", 5)]
    public void Comments_texts_and_substitutions_are_no_errors(string text, int node) =>
        Assert.Equal(node, Read(text).GetInt("firecloud.node"));

    [Fact]
    public void The_files_that_come_with_Firecloud_are_read()
    {
        var files = Directory.GetFiles(Path.Combine(Command.Root, "hocon"), "*.conf");
        Assert.NotEmpty(files);
        Assert.All(files, file => Assert.False(ConfigFiles.Read(file).IsEmpty));
    }

    private Config Read(string text)
    {
        var file = Path.Combine(_folder, "node.conf");
        File.WriteAllText(file, text);
        return ConfigFiles.Read(file);
    }
}
