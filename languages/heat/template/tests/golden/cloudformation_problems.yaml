HeatTemplateFormatVersion: 2012-12-12
Parameter: {}
Parameters:
  Key: {Type: Sting, Defualt: a}
Resources:
  Web:
    Type: Test::Server
    Propertys: {}
    Properties:
      image: {Ref: Imgae}
      size: {'Fn::FindInMap': [Sizes, a, b]}
      environment: {ZONE: {'Fn::Select': [0, {'Fn::GetAZs': ''}]}, A: {'Fn::Sub': a}, B: {'Fn::Replace': a}}
