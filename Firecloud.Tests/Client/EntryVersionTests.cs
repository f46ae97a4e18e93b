using System.Text.Json;
using System.Text.Json.Serialization;
using Firecloud.Client;
using Firecloud.TestSupport.Data;
using Xunit;

namespace Firecloud.Tests.Client;

public sealed partial class EntryVersionTests
{
    private static readonly EntryVersion Older = new(Make.Version(1, 9));
    private static readonly EntryVersion Newer = new(Make.Version(1, 10));

    [Fact]
    public void Parse_restores_a_version_from_its_URL_safe_string()
    {
        foreach (var version in new[] { Older, Newer, EntryVersion.None })
        {
            var text = version.ToString();
            Assert.Equal(
                (version, version, text),
                (EntryVersion.Parse(text), Parse<EntryVersion>(text), Uri.EscapeDataString(text))
            );
        }

        static T Parse<T>(string text)
            where T : IParsable<T> => T.Parse(text, null);
    }

    [Theory]
    [InlineData("")]
    [InlineData("17")]
    [InlineData("1.1.0.1")]
    [InlineData("0.1.0.1.1")]
    [InlineData("1.1.-1.1.1")]
    [InlineData("1.1.0.1.18446744073709551616")]
    public void Parse_rejects_and_quotes_a_string_that_is_not_a_version(string text)
    {
        Assert.Equal((false, EntryVersion.None), (EntryVersion.TryParse(text, out var version), version));
        Assert.Contains(
            $"'{text}'",
            Assert.Throws<FormatException>(() => EntryVersion.Parse(text)).Message,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void Parse_rejects_null()
    {
        Assert.False(EntryVersion.TryParse(null, out _));
        Assert.Throws<ArgumentNullException>(() => EntryVersion.Parse(null!));
    }

    [Fact]
    public void Versions_are_ordered_from_oldest_to_newest_and_the_default_is_None()
    {
        Assert.True(Older < Newer && Older <= Newer && Newer > Older && Newer >= Older && Older != Newer);
        Assert.Equal([EntryVersion.None, Older, Newer], new[] { Newer, default, Older }.Order());
        Assert.Equal((true, false), (default(EntryVersion).IsNone, Older.IsNone));
    }

    [Fact]
    public void Version_is_a_JSON_string_with_reflection_and_with_source_generation()
    {
        var document = new Document(Older, EntryVersion.None, null);
        var json = $$"""{"Current":"{{Older}}","Previous":"none","Next":null}""";
        Assert.Equal(json, JsonSerializer.Serialize(document));
        Assert.Equal(json, JsonSerializer.Serialize(document, DocumentContext.Default.Document));
        Assert.Equal(document, JsonSerializer.Deserialize<Document>(json));
        Assert.Equal(document, JsonSerializer.Deserialize(json, DocumentContext.Default.Document));
    }

    [Theory]
    [InlineData("\"17\"")]
    [InlineData("17")]
    [InlineData("null")]
    [InlineData("{}")]
    public void Deserialization_throws_JsonException_when_the_value_is_not_a_version(string json) =>
        Assert.Throws<JsonException>(() => JsonSerializer.Deserialize<EntryVersion>(json));

    internal sealed record Document(EntryVersion Current, EntryVersion? Previous, EntryVersion? Next);

    [JsonSerializable(typeof(Document))]
    internal sealed partial class DocumentContext : JsonSerializerContext;
}
