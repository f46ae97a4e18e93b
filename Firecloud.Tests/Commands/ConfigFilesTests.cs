using Akka.Configuration;
using Firecloud.Host.Settings;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.Tests.Commands;

/// <summary>Verifies that every part of a configuration file either takes effect or causes an error.</summary>
public sealed class ConfigFilesTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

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
    [InlineData("akka.remote.firecloud-udp.secret = [a]", "Did you mean firecloud.security.secrets?")]
    [InlineData("akka.logelvel = DEBUG", "Did you mean akka.loglevel?")]
    [InlineData("fireclod.node = 1", "unknown top-level key 'fireclod'")]
    public void ConfigFiles_rejects_unbalanced_brackets_unresolved_substitutions_and_unknown_keys(string text, string error)
    {
        var thrown = Assert.Throws<ConfigurationException>(() => Read(text));
        Assert.Contains(error, thrown.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("firecloud { node = 1 } # }", 1)]
    [InlineData("firecloud { node = 2 } // { [", 2)]
    [InlineData("firecloud { node = 3, storage.data-dir = \"a{node}}\\\"}\" }", 3)]
    [InlineData("mine = 4\nfirecloud.node = ${mine}", 4)]
    [InlineData("firecloud.node = 5\nakka { loglevel = INFO, actor.serializers.own = \"T\" }\nakka.extensions = [a]", 5)]
    public void ConfigFiles_does_not_mistake_valid_HOCON_for_a_syntax_error(string text, int node) =>
        Assert.Equal(node, Read(text).GetInt("firecloud.node"));

    [Theory]
    [InlineData(@"C:\data")]
    [InlineData(@"""C:\temp\new""")]
    [InlineData(@"""file:C:\temp""")]
    [InlineData(@"""..\data""")]
    public void ConfigFiles_rejects_a_Windows_path_with_unescaped_backslashes(string value)
    {
        var thrown = Assert.Throws<ConfigurationException>(() => Read($"firecloud.storage.data-dir = {value}"));
        Assert.Contains("line 1: a backslash starts an escape sequence", thrown.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void ConfigFiles_reads_a_Windows_file_with_a_byte_order_mark_and_escaped_backslashes()
    {
        var config = Read(
            "\uFEFFfirecloud.storage {\r\n  kind = disk\r\n  # C:\\data\r\n  data-dir = \"C:\\\\temp\\\\data\"\r\n}\r\n"
        );
        Assert.Equal("disk", config.GetString("firecloud.storage.kind"));
        Assert.Equal(@"C:\temp\data", config.GetString("firecloud.storage.data-dir"));
    }

    [Fact]
    public void ConfigFiles_reads_all_bundled_configuration_files()
    {
        var files = Directory.GetFiles(Path.Combine(Command.Root, "hocon"), "*.conf");
        Assert.NotEmpty(files);
        Assert.All(files, file => Assert.False(ConfigFiles.Read(file).IsEmpty));
    }

    private Config Read(string text)
    {
        var file = Path.Combine(_directory, "node.conf");
        File.WriteAllText(file, text);
        return ConfigFiles.Read(file);
    }
}
