using System.Text.RegularExpressions;
using Firecloud.Actors.Settings;
using Firecloud.Common.Settings;
using Firecloud.TestSupport.Processes;
using Firecloud.Transport.Settings;
using Xunit;

namespace Firecloud.Tests.Docs;

/// <summary>Verifies that the configuration files, the code that reads them and the reference page agree.</summary>
public sealed partial class ConfigurationReferenceTests
{
    [Fact]
    public void Configuration_reference_page_is_up_to_date() =>
        GeneratedDocument.AssertCurrent("docs/reference/configuration.md", ConfigurationDocument.Generate());

    [Fact]
    public void Every_setting_has_a_comment_above_it() =>
        Assert.Equal(
            UnknownKeys.GetPaths(NodeSettings.Reference.Root).Order(),
            ConfigurationDocument.ReadSettings().Where(s => s.Description.Length > 0).Select(s => s.Path).Order()
        );

    [Fact]
    public void Configuration_files_contain_exactly_the_settings_that_the_code_reads()
    {
        string[] files =
        [
            .. Directory.GetFiles(Path.Combine(Command.Root, "Firecloud.Actors/Settings")),
            Path.Combine(Command.Root, "Firecloud.Transport/Settings/UdpSettings.cs"),
        ];
        string[] readElsewhere =
        [
            .. UnknownKeys.GetPaths(Secrets.Defaults.Root),
            $"{UdpSettings.Section}.transport-class",
            $"{UdpSettings.Section}.applied-adapters",
        ];
        var read = files.SelectMany(file => SettingRead().Matches(File.ReadAllText(file)).Select(call => GetPath(file, call)));
        Assert.Equal(UnknownKeys.GetPaths(NodeSettings.Reference.Root).Order(), read.Union(readElsewhere).Order());
    }

    private static string GetPath(string file, Match call)
    {
        var section = Path.GetFileNameWithoutExtension(file) switch
        {
            nameof(SecuritySettings) or nameof(UserSettings) => Secrets.Section,
            nameof(UdpSettings) => UdpSettings.Section,
            _ => "firecloud",
        };
        return $"{section}.{call.Groups["subsection"]}{call.Groups["key"]}";
    }

    [GeneratedRegex("""(?<subsection>advanced\.)?\bRead[\w<>]*\(\s*(reader, )?"(?<key>[a-z0-9.-]+)["]""")]
    private static partial Regex SettingRead();
}
