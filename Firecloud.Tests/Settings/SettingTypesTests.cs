using System.Text.RegularExpressions;
using Akka.Configuration;
using Akka.Configuration.Hocon;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Common.Settings;
using Firecloud.Host.Settings;
using Firecloud.TestSupport.Data;
using Firecloud.TestSupport.Processes;
using Firecloud.Transport;
using Firecloud.Transport.Settings;
using Xunit;

namespace Firecloud.Tests.Settings;

/// <summary>Verifies that every setting in the reference configurations rejects values of the wrong type.</summary>
public sealed partial class SettingTypesTests : IDisposable
{
    private const string Udp = UdpSettings.Section;
    private const string Security = Secrets.Section;
    private const string Marker = "zebra";

    private static readonly Config Minimal = ConfigurationFactory.ParseString(
        "firecloud { members = [\"127.0.0.1:1\"], votes = [1], node = 0 }"
    );

    private static readonly List<(string Path, HoconValue Value)> Settings =
    [
        .. UnknownKeys.GetLeaves(NodeSettings.Reference, "firecloud"),
        .. UnknownKeys.GetLeaves(UdpTransport.DefaultConfig(), Udp),
    ];

    private static readonly string[] Sensitive =
    [
        "firecloud.security.users",
        $"{Security}.secrets",
        $"{Security}.client-secrets",
    ];

    private readonly string _file = Path.GetTempFileName();

    public void Dispose() => File.Delete(_file);

    [Fact]
    public void Node_rejects_values_of_the_wrong_type_in_a_configuration_file() =>
        AssertAllRejected(HoconCases(), (path, value) => Start(ReadFile($"{path} = {value}\n")));

    [Fact]
    public void Embedded_node_rejects_settings_of_the_wrong_type() =>
        AssertAllRejected(HoconCases(), (path, value) => Start(ConfigurationFactory.ParseString($"{path} = {value}\n")));

    [Fact]
    public void UdpSettings_rejects_client_settings_of_the_wrong_type() =>
        AssertAllRejected(
            HoconCases().Where(c => c.Path.StartsWith($"{Udp}.", StringComparison.Ordinal) || Secrets.Defaults.HasPath(c.Path)),
            (path, value) =>
                _ = new UdpSettings(ConfigurationFactory.ParseString($"{path} = {value}\n").WithFallback(AkkaOverUdp.Config))
        );

    [Fact]
    public void Node_rejects_values_of_the_wrong_type_in_environment_variables() =>
        AssertAllRejected(EnvironmentCases(), (path, value) => Start(ReadVariable(path, value)));

    [Theory]
    [InlineData("firecloud.security.users")]
    [InlineData("firecloud.security.tls.certificate")]
    [InlineData("firecloud.security.tls.key")]
    [InlineData("firecloud.security.tls.client-ca")]
    [InlineData("firecloud.security.tls.client-crl")]
    [InlineData(Security + ".secrets")]
    [InlineData(Security + ".client-secrets")]
    [InlineData(Udp + ".advanced.client-paths")]
    public void EnvironmentSettings_rejects_an_empty_variable_that_would_clear_a_security_setting(string path)
    {
        foreach (var value in new[] { "", " " })
        {
            var error = Assert.Throws<ConfigurationException>(() => ReadVariable(path, value));
            Assert.Contains($"{path} is empty", error.Message, StringComparison.Ordinal);
        }
    }

    [Theory]
    [InlineData("akka.remote.untrusted-mode = [on]", "akka.remote.untrusted-mode = [on]")]
    [InlineData("akka.remote.trusted-selection-paths = all", "akka.remote.trusted-selection-paths = all")]
    [InlineData("firecloud.security.users += \"a b read\"", "line 1: += is not supported")]
    [InlineData("firecloud.security { users = }", "firecloud.security.users = ")]
    [InlineData("mine = text\nfirecloud.security.users = ${mine}", "expected a list")]
    [InlineData("base { users = [] }\nfirecloud.security = ${base} { audit = writes }", "${base} cannot be merged")]
    [InlineData("base { users = [] }\nfirecloud.security = { audit = writes } ${base}", "${base} cannot be merged")]
    [InlineData(
        "base { users = [] }\nfirecloud.security = ${base}\nfirecloud.security.audit = writes",
        "${base} cannot be merged"
    )]
    [InlineData(
        "base { users = [] }\nfirecloud.security.audit = writes\nfirecloud.security = ${base}",
        "${base} cannot be merged"
    )]
    [InlineData("# JSON\n{ firecloud.node = 0 }\nfirecloud.security.users = []", "line 3: the text after the outermost")]
    [InlineData(
        Security
            + ".secrets = [\""
            + TestSecrets.Members
            + "\"]\n"
            + Security
            + ".client-secrets = [\""
            + TestSecrets.Clients
            + "\"]\n"
            + Udp
            + ".advanced.client-paths = []",
        "client-paths = []"
    )]
    [InlineData(
        Security
            + " { secrets = [\""
            + TestSecrets.Members
            + "\"], client-secrets = [\""
            + TestSecrets.Clients
            + "\"], derived-client-secret = on }",
        "derived-client-secret = on"
    )]
    public void Node_rejects_configuration_mistakes_that_would_weaken_security(string text, string expected)
    {
        var error = Assert.Throws<ConfigurationException>(() => Start(ReadFile(text)));
        Assert.Contains(expected, error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Start_fails_if_the_comma_between_two_users_is_missing()
    {
        var hash = PasswordHash.Create("password"u8.ToArray(), 1000);
        var text = $"firecloud.security.users = [\"app {hash} write app:\" \"b {hash} read\"]";
        var error = Assert.Throws<ConfigurationException>(() => Start(ReadFile(text)));
        Assert.Contains("Separate items with commas", error.Message, StringComparison.Ordinal);
        error = Assert.Throws<ConfigurationException>(() => Start(ConfigurationFactory.ParseString(text)));
        Assert.Contains("Separate users with commas", error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("base { audit = writes }\nfirecloud.security = ${base} \n")]
    [InlineData("level = writes\nfirecloud.security.audit = ${level}")]
    [InlineData("// JSON\n{ \"firecloud\": { \"security\": { \"audit\": \"writes\" } } } # end\n\n")]
    [InlineData("firecloud.security = { secrets = [] } { audit = writes }\nfirecloud.storage {}")]
    public void Settings_file_may_use_HOCON_substitutions_JSON_syntax_and_object_concatenation(string text) =>
        Assert.Equal(AuditKind.Writes, NodeSettings.From(Start(ReadFile(text))).Security.Audit);

    [Theory]
    [InlineData("FIRECLOUD_SECURITY_USERS", "FIRECLOUD__SECURITY__USERS")]
    [InlineData("Firecloud__Security__Users__0", "FIRECLOUD__SECURITY__USERS")]
    [InlineData("FIRECLOUD_SECURITY__TLS__CLIENT_CA", "FIRECLOUD__SECURITY__TLS__CLIENT_CA")]
    [InlineData("FIRECLOUD_SECURITY_SECRETS", "FIRECLOUD__SECURITY__SECRETS")]
    [InlineData("FIRECLOUD_STORAGE_DATA_DIR", "FIRECLOUD__STORAGE__DATA_DIR")]
    [InlineData("FIRECLOUD_DATA_DIR", "FIRECLOUD__STORAGE__DATA_DIR")]
    [InlineData("FIRECLOUD_USERS", "FIRECLOUD__SECURITY__USERS")]
    [InlineData("FIRECLOUD_TLS_KEY", "FIRECLOUD__SECURITY__TLS__KEY")]
    [InlineData("FIRECLOUD_RESP_LISTEN", "FIRECLOUD__RESP__LISTEN")]
    [InlineData("FIRECLOUD_CLUSTER_ID", "FIRECLOUD__CLUSTER_ID")]
    [InlineData("firecloud__zone", "FIRECLOUD__ZONE")]
    public void EnvironmentSettings_rejects_a_misspelled_variable_unless_the_correct_variable_is_set(
        string name,
        string correctName
    )
    {
        var error = Assert.Throws<ConfigurationException>(() => EnvironmentSettings.RejectMisspelledNames([new(name, "x")]));
        Assert.Contains($"Rename it to {correctName}.", error.Message, StringComparison.Ordinal);
        EnvironmentSettings.RejectMisspelledNames([new(name, "x"), new(correctName, "x")]);
        Assert.Single(EnvironmentSettings.Read([new(name, "x"), new(correctName, "x")]));
    }

    [Fact]
    public void EnvironmentSettings_accepts_the_variables_of_clients_scripts_and_Kubernetes()
    {
        var scripts = Directory.GetFiles(Path.Combine(Command.Root, "scripts"), "*.sh").Select(File.ReadAllText);
        var variables = Regex
            .Matches(string.Concat(scripts), @"\bFIRECLOUD_[A-Z]\w*")
            .Select(match => match.Value)
            .Union(["FIRECLOUD_NODES", "FIRECLOUD_SECRET", "FIRECLOUD_SECRET_FILE", "FIRECLOUD_LOCK_TOKEN"])
            .Union(["FIRECLOUD_PORT", "FIRECLOUD_SERVICE_HOST", "FIRECLOUD_SERVICE_PORT_RESP", "FIRECLOUD_PORT_7379_TCP_PORT"])
            .ToDictionary(name => name, _ => "1");
        variables["FIRECLOUD_CONTROL_PORT"] = "udp://10.0.0.1:8908";

        Assert.Contains("FIRECLOUD_VOTES", variables);
        Assert.Null(Record.Exception(() => EnvironmentSettings.RejectMisspelledNames(variables)));
    }

    [Theory]
    [InlineData("users = [app pbkdf2:1:x write]")]
    [InlineData("secrets = [$SECRET]")]
    public void HoconValidator_rejects_an_unquoted_list_item_with_a_reserved_character(string text)
    {
        var error = Assert.Throws<ConfigurationException>(() => HoconValidator.Check("a.conf", text));
        Assert.Contains("double quotes", error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("")]
    [InlineData("client-secrets = []")]
    [InlineData("client-secrets = [\n  # { name = web, secret = \"file:/etc/firecloud/web\" }\n]")]
    public void UdpSettings_has_no_client_secret_unless_one_is_configured(string setting)
    {
        var config = Start(ReadFile($"{Security} {{\nsecrets = [\"{TestSecrets.Members}\"]\n{setting}\n}}"));
        Assert.Empty(new UdpSettings(config).Ring!.Clients);
    }

    [Fact]
    public void Settings_file_may_use_HOCON_substitutions_and_list_concatenation()
    {
        var config = Start(
            ReadFile("one = [\"127.0.0.1:1\"]\nfirecloud { members = ${one} [\"127.0.0.1:2\", ] , votes = [ 1, 1 ] }")
        );
        Assert.Equal(2, NodeSettings.From(config).Configuration.Members.Count);
    }

    private static IEnumerable<(string Path, string Value)> HoconCases()
    {
        foreach (var (path, value) in Settings)
        {
            string[] invalidValues = value.IsString()
                ? [$"[{Marker}]", "[]", $"[[{Marker}]]"]
                : [Marker, "\"\"", "off", $"[[{Marker}]]", "[[]]", "[null]", $"[] {Marker}"];
            foreach (var each in invalidValues.Concat(["null", "{}", "{ a = 1 }"]).Concat(GetInvalidScalarValues(path, value)))
                yield return (path, each);
        }
        foreach (var section in Sections())
        {
            foreach (var each in new[] { Marker, "off", "null", "[]", "[{ a = 1 }]" })
                yield return (section, each);
        }
    }

    private static IEnumerable<(string Path, string Value)> EnvironmentCases()
    {
        foreach (var (path, value) in Settings)
        {
            string[] invalidValues = value.IsString() ? ["null"] : ["null", $"[[{Marker}]]", "[null]", "{ a = 1 }"];
            foreach (var each in invalidValues.Concat(GetInvalidScalarValues(path, value)))
                yield return (path, each);
            yield return ($"{path}.a", "1");
            if (value.IsString())
                yield return ($"{path}.0", Marker);
        }
        foreach (var section in Sections().Where(s => s.Contains('.', StringComparison.Ordinal)))
            yield return (section, Marker);
    }

    // Returns values that cannot be parsed as the type of the setting, such as a word for a numeric setting. For a list setting,
    // the invalid value is wrapped in a list.
    private static string[] GetInvalidScalarValues(string path, HoconValue value) =>
        path.EndsWith("serializers", StringComparison.Ordinal) || path == "firecloud.votes" ? [$"[{Marker}]"]
        : !value.IsString() ? []
        : value.GetString() is "on" or "off" or "auto" ? [Marker, "1", "\"\""]
        : QuantityPattern().IsMatch(value.GetString()) ? [Marker, "on", "NaN", "\"\""]
        : [];

    private static IEnumerable<string> Sections() =>
        Settings
            .SelectMany(s => Enumerable.Range(0, s.Path.Length).Where(i => s.Path[i] == '.').Select(i => s.Path[..i]))
            .Distinct();

    private static void AssertAllRejected(IEnumerable<(string Path, string Value)> cases, Action<string, string> start)
    {
        var (count, failures) = (0, new List<string>());
        foreach (var (path, value) in cases)
        {
            count++;
            var setting =
                path.EndsWith(".a", StringComparison.Ordinal) || path.EndsWith(".0", StringComparison.Ordinal)
                    ? path[..^2]
                    : path;
            var error = Record.Exception(() => start(path, value));
            var showsValue = value.Contains(Marker, StringComparison.Ordinal) && !Sensitive.Contains(setting);
            if (
                error is not ConfigurationException
                || !error.Message.Contains($"{setting} = ", StringComparison.Ordinal)
                || error.Message.Contains(Marker, StringComparison.Ordinal) != showsValue
                || !ExpectedTypePattern().IsMatch(error.Message)
            )
                failures.Add($"{path} = {value} -> {error?.Message ?? "accepted"}");
        }
        Assert.True(count > 300, $"Only {count} cases were generated.");
        Assert.True(failures.Count == 0, $"{failures.Count} of {count} cases failed:\n{string.Join('\n', failures.Take(12))}");
    }

    private static Config Start(Config user) => FirecloudNode.SystemConfig(user.WithFallback(Minimal));

    private static Config ReadVariable(string path, string value)
    {
        var name = path.ToUpperInvariant().Replace(".", "__", StringComparison.Ordinal).Replace('-', '_');
        return SettingsLayer.Merge(EnvironmentSettings.Read([KeyValuePair.Create(name, value)]));
    }

    private Config ReadFile(string text)
    {
        File.WriteAllText(_file, text);
        return ConfigFiles.Read(_file);
    }

    [GeneratedRegex(@"^-?\d+( \w+)?$")]
    private static partial Regex QuantityPattern();

    [GeneratedRegex("[Ee]xpected (a|on or off)|Use a list of integers|must be")]
    private static partial Regex ExpectedTypePattern();
}
