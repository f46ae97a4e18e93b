using System.Text;
using Akka.Configuration;
using Firecloud.Host.Commands.Node;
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

    [Theory]
    [InlineData("firecloud.storage.data-dir = '/data'", "straight double quotes", "data-dir")]
    [InlineData("firecloud.storage.data-dir = “/data”", "straight double quotes", "data-dir")]
    [InlineData("firecloud.storage.data-dir = \"/data\";", "semicolon", "data-dir")]
    [InlineData("firecloud.storage.data-dir = \"/data\nfirecloud.zone = \"a\"", "never closed", "data-dir")]
    [InlineData("firecloud.storage.data-dir = \"/data\" the disk", "beside a quoted string", "data-dir")]
    [InlineData("firecloud.storage.data-dir = /data//store", "start a comment", "data-dir")]
    [InlineData("firecloud.storage.data-dir = \"~/data\"", "not expanded", "data-dir")]
    [InlineData("firecloud.storage.data-dir = \"${HOME}/data\"", "not expanded", "data-dir")]
    [InlineData("firecloud.storage.data-dir = \"'/data'\"", "without these quotes", "data-dir")]
    [InlineData("firecloud.storage.data-dir = \"/data # the disk\"", "a comment", "data-dir")]
    [InlineData("firecloud.storage.data-dir = \"/data/{Node}\"", "placeholder", "data-dir")]
    [InlineData("firecloud.storage.data-dir = \"/d\uFFFDta\"", "UTF-8", "data-dir")]
    [InlineData("firecloud.resp.listen = 127.0.0.1:7379", "double quotes", "resp.listen")]
    [InlineData("firecloud.resp.listen = *:7379", "double quotes", "resp.listen")]
    [InlineData("firecloud.resp.listen \"*:7379\"", "expected '='", "resp.listen")]
    [InlineData("firecloud.zone =\nfirecloud.shards = 5", "(no value)", "zone")]
    [InlineData("firecloud { /* the large disk */ }", "not a comment", "firecloud")]
    [InlineData("firecloud { resp.max-clients = 10,000 }", "a comma ends a value", "firecloud")]
    [InlineData("firecloud.storage.caches = [\"a:*\"\nfirecloud.zone = a", "missing ']'", "caches")]
    [InlineData("firecloud.storage.caches = ${firecloud.storage.caches} [\"b:*\"]", "itself", "caches")]
    [InlineData("firecloud.zone = ${other}\nother = ${firecloud.zone}", "itself", "zone")]
    [InlineData("firecloud.zone = ${ZONE}", "not a setting of this file", "zone")]
    [InlineData("firecloud.storage.caches = [\"a:,b:*\"]", "not a list", "caches")]
    [InlineData("firecloud.security.users = [\"app - write app:*\"]", "not a pattern", "users")]
    [InlineData("firecloud.security.users = [\"app - write a:,b:\"]", "not a list", "users")]
    [InlineData("firecloud.security.users = [\"app - write # the shop\"]", "a comment", "users")]
    [InlineData("firecloud.resp.idle-timeout = 300", "with the unit", "idle-timeout")]
    [InlineData("firecloud { shards = 0 }", "out of range", "shards")]
    [InlineData("firecloud { shard = 1 }", "not a Firecloud setting", "shard")]
    [InlineData("include \"missing.conf\"", "does not exist", "missing.conf")]
    public void Node_names_the_file_the_line_the_setting_and_the_cause_of_a_mistake(string text, string cause, string setting)
    {
        var file = Write("node.conf", $"firecloud {{ node = 0, votes = [1]\r\nmembers = [\"127.0.0.1:1\"] }}\r\n{text}");

        var error = Assert.Throws<ConfigurationException>(() => ServeCommand.BuildConfig([ConfigFiles.ReadLayer(file)]));

        Assert.StartsWith($"{file}, line 3: ", error.Message, StringComparison.Ordinal);
        Assert.Contains(cause, error.Message, StringComparison.Ordinal);
        Assert.Contains(setting, error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("firecloud { storage { kind = memory }, request-timeout = 5 s }")]
    [InlineData("firecloud\n{\n  zone = a\n  , request-timeout : 5 s,\n}")]
    [InlineData("firecloud.zone = a\rfirecloud.request-timeout\u00A0=\u00A05\u00A0s")]
    [InlineData("firecloud.zone = a # it's; fine\n\uFEFFfirecloud.request-timeout =\n  5 s #")]
    public void ConfigFiles_reads_other_separators_and_spaces_like_the_usual_ones(string text)
    {
        foreach (var encoding in new[] { Encoding.UTF8, Encoding.Unicode, Encoding.BigEndianUnicode })
        {
            var file = Path.Combine(_directory, "node.conf");
            File.WriteAllText(file, text, encoding);
            Assert.Equal("5 s", ConfigFiles.Read(file).GetString("firecloud.request-timeout"));
        }
    }

    [Fact]
    public void Setting_has_the_value_and_the_line_of_its_last_assignment_across_includes()
    {
        var included = Write("zone.conf", "\nzone = included");
        var first = Write("first.conf", "firecloud {\ninclude \"zone.conf\"\nzone = own\n}");
        var last = Write("last.conf", "firecloud {\nzone = own\ninclude \"zone.conf\"\n}");

        Assert.Equal(("own", $"{first}, line 3"), ReadZone(ConfigFiles.ReadLayer(first)));
        Assert.Equal(("included", $"{included}, line 2"), ReadZone(ConfigFiles.ReadLayer(last)));

        static (string, string) ReadZone(SettingsLayer layer) =>
            (layer.Values.GetString("firecloud.zone"), layer.Locate("firecloud.zone"));
    }

    [Fact]
    public void ConfigFiles_reads_all_bundled_configuration_files()
    {
        var files = Directory.GetFiles(Path.Combine(Command.Root, "hocon"), "*.conf");
        Assert.NotEmpty(files);
        Assert.All(files, file => Assert.False(ConfigFiles.Read(file).IsEmpty));
    }

    private Config Read(string text) => ConfigFiles.Read(Write("node.conf", text));

    private string Write(string name, string text)
    {
        var file = Path.Combine(_directory, name);
        File.WriteAllText(file, text);
        return file;
    }
}
